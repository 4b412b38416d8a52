config: config
namespace: dev

programs:
  prices:
    command: [go, run, ./prices]
    scheme: grpc
    settings: json
    watch: [prices, pb, serve]
  api:
    command: [go, run, ./api]
    health: /healthz
    calls: [prices]
    watch: [api, pb, serve]
  reporter:
    command: [go, run, ./reporter]
    worker: true
    calls: [api]
    watch: [reporter]
