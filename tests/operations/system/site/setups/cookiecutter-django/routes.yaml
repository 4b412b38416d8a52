gateway:
  routes:
    - host: example.test
      path: /{*rest}
      url: http://@APP@
      preserve-host: true
      body-bytes-max: 1024MiB # Left out: an unlimited body, as in Caddy.
      request-headers:
        set: { x-real-ip: "{client}" }
    - { host: www.example.test, path: "/{*rest}", redirect: "https://example.test?", status: 301 }
