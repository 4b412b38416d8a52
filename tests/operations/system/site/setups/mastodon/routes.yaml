gateway:
  body-bytes-max: 2097152
  routes:
    - host: example.test
      path: /{*rest}
      url: http://@APP@
      request-headers: &proxy
        set: { host: "{host}", x-real-ip: "{client}" }
        remove: [proxy]
    - host: example.test
      path: /api/v1/streaming/{*rest}
      url: http://@EVENTS@
      request-headers: *proxy
      response-headers:
        set: { strict-transport-security: &hsts "max-age=63072000; includeSubDomains" }
    - host: example.test
      path: /sw.js
      folder: "@WWW@"
      response-headers:
        set: { strict-transport-security: *hsts, cache-control: "public, max-age=604800, must-revalidate" }
    - host: example.test
      path: /packs/{*rest}
      folder: "@WWW@"
      response-headers: &assets
        set: { strict-transport-security: *hsts, cache-control: "public, max-age=2419200, must-revalidate" }
    - { host: example.test, path: "/assets/{*rest}", folder: "@WWW@", response-headers: *assets }
    - host: example.test
      path: /system/{*rest}
      folder: "@WWW@"
      response-headers:
        set: { strict-transport-security: *hsts, cache-control: "public, max-age=2419200, immutable" }
