<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>catena</groupId>
  <artifactId>skywalking</artifactId>
  <version>0</version>
  <dependencies>
    <dependency>
      <groupId>org.apache.skywalking</groupId>
      <artifactId>server-starter</artifactId>
      <version>10.1.0</version>
    </dependency>
  </dependencies>
</project>
