# The fewest modules that draw a topology. The test replaces the two ports.
core:
  selector: default
  default: {restHost: 127.0.0.1, restPort: HTTP_PORT, restContextPath: /, gRPCHost: 127.0.0.1, gRPCPort: GRPC_PORT, persistentPeriod: 2,
    enableEndpointNameGroupingByOpenapi: false, enableHierarchy: false}
storage: {selector: h2, h2: {properties: {jdbcUrl: "jdbc:h2:mem:a;DB_CLOSE_DELAY=-1;DATABASE_TO_UPPER=FALSE"}}}
agent-analyzer: {selector: default, default: {traceSamplingPolicySettingsFile: gateways.yml}}
cluster: {selector: standalone, standalone: }
query: {selector: graphql, graphql: }
telemetry: {selector: none, none: }
configuration: {selector: none, none: }
ai-pipeline: {selector: default, default: }
receiver-sharing-server: {selector: default, default: }
receiver-register: {selector: default, default: }
receiver-trace: {selector: default, default: }
