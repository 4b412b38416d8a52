gateway:
  routes:
    - &app
      path: /{*rest}
      url: http://@APP@
      request-headers:
        set: { host: "{host}", x-real-ip: "{client}" }
      response-headers: &secure
        set: &security
          cross-origin-opener-policy: same-origin
          referrer-policy: strict-origin-when-cross-origin
          strict-transport-security: max-age=31536000; includeSubdomains
          x-content-type-options: nosniff
          x-frame-options: DENY
    - { path: "/local-static/{*rest}", rewrite: "/{*rest}", folder: "@WWW@/build", response-headers: *secure }
    - path: /static/{*rest}
      rewrite: /{*rest}
      folder: "@WWW@/build"
      response-headers: &static
        set: { <<: *security, access-control-allow-origin: "*", timing-allow-origin: "*" }
    - { path: /help, redirect: "/help/?", response-headers: *secure }
    - { path: "/help/{*rest}", folder: "@WWW@", response-headers: *static }
    - { path: "/help/{page}", rewrite: "/help/{page}/index.html", folder: "@WWW@", response-headers: *static }
    - { path: "/help/{page}/", redirect: "/help/{page}", response-headers: *secure }
    - { <<: *app, path: /json/events, methods: [GET, DELETE], url: "http://@EVENTS@" }
    - path: /json/events
      methods: [OPTIONS]
      status: 204
      response-headers: &methods
        set: { <<: *security, allow: "OPTIONS, GET, DELETE" }
    - { path: /json/events, status: 405, response-headers: *methods }
    - &api
      <<: *app
      path: /api/{*rest}
      response-headers:
        set:
          <<: *security
          access-control-allow-headers: Authorization
          access-control-allow-methods: GET, POST, DELETE, PUT, PATCH, HEAD
          access-control-allow-origin: "*"
    - { <<: *api, path: "/api/internal/{*rest}", allow: [127.0.0.1] }
    # Left out: an unlimited body. Catena refuses the limit 0.
    - { <<: *api, path: "/api/v1/tus/{*rest}", url: "http://@EVENTS@", body-bytes-max: 1024MiB }
