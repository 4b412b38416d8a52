menu:
  coffee: 350
  tea: 300
