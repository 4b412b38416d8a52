gateway:
  routes:
    - path: /{*rest}
      folder: "@WWW@"
      fallback: /index.html
      response-headers: { set: { cache-control: no-store } }
    - { path: /api/swagger/index.html, url: "http://@EVENTS@", rewrite: /swagger/index.html }
    - path: /api/{*rest}
      url: http://@APP@
      rewrite: /{*rest}
      preserve-host: true
      request-headers: { set: { x-real-ip: "{client}" } }
