gateway:
  groups:
    cafe:
      routes:
        - { path: "/prices/{item}", methods: [GET], service: api }
        - { path: "/prices/{item}/events", methods: [GET], service: api }
      policies:
        paths:
          - { path: "/prices/{*rest}", limits: [10000/s] }
