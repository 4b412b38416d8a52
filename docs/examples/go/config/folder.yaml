name: cafe
services: [api]
