gateway:
  routes:
    - { path: "/{*rest}", folder: "@WWW@" }
    - &service
      path: /order/{*rest}
      url: http://@APP@
      auth-request: { url: "http://@EVENTS@/verify", headers: [x-user] }
      preserve-host: true
      request-headers: { set: { x-real-ip: "{client}", remote-host: "{client}" } }
    - { <<: *service, path: "/travel/{*rest}", url: "http://@EVENTS@" }
