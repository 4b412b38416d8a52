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
    # `status` alone would not cover other spellings of these paths, such as //actuator.
    - { path: "/actuator/{*rest}", status: 403, deny: &all [0.0.0.0/0, "::/0"] }
    - { path: "/prod-api/actuator/{*rest}", status: 403, deny: *all }
    - { path: "/prod-api/{service}/actuator/{*rest}", status: 403, deny: *all }
