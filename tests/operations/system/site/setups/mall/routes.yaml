gateway:
  routes:
    - { path: "/{*rest}", folder: "@WWW@", html-pages: false }
  web:
    sites:
      - error-pages: { 5xx: "@WWW@/help/index.html" }
