server.address: 127.0.0.1
server.port: 8090
gateway.url: http://127.0.0.1:8080
spring:
  application.name: shop
  config.import: optional:nacos:shop.yaml
  cloud.nacos:
    server-addr: 127.0.0.1:8848
    discovery.ip: 127.0.0.1
