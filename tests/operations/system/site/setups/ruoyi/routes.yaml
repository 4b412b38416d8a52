gateway:
  routes:
    - { path: "/{*rest}", folder: "@WWW@", fallback: /index.html, compress-responses: false }
    - path: /prod-api/{*rest}
      url: http://@APP@
      rewrite: /{*rest}
      preserve-host: true
      compress-responses: false
      request-headers:
        set: { x-real-ip: "{client}", remote-host: "{client}" }
    - { path: /prod-api, redirect: /prod-api/ }
    - { path: "/actuator/{*rest}", status: 403 }
    - { path: "/prod-api/actuator/{*rest}", status: 403 }
    - { path: "/prod-api/{service}/actuator/{*rest}", status: 403 }
