gateway:
  routes:
    - { path: "/hello/{id}", service: greeter }
    - { path: "/greet/{user_id}", methods: [GET], service: greeter, grpc: greeter.Greeter/Greet }
