gateway:
  body-bytes-max: 2000000
  routes:
    - { host: example.test, path: "/{*rest}", url: "http://@APP@", preserve-host: true }
    - host: example.test
      path: /static/{*rest}
      rewrite: /{*rest}
      folder: "@WWW@/build"
      response-headers: &static
        set: &cors
          access-control-allow-headers: Authorization,Content-Type,User-Agent
          access-control-allow-methods: GET,HEAD,OPTIONS
          access-control-allow-origin: "*"
          allow: GET,HEAD,OPTIONS
    - host: example.test
      path: /media/{*rest}
      rewrite: /{*rest}
      folder: "@WWW@/uploads"
      response-headers: &media
        set: { <<: *cors, content-disposition: attachment }
    - { host: example.test, path: "/static/{*rest}", methods: [OPTIONS], status: 204, response-headers: *static }
    - { host: example.test, path: "/media/{*rest}", methods: [OPTIONS], status: 204, response-headers: *media }
