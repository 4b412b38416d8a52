rules:
  - !AUTHORITY
    users:
      - catena@%:PASSWORD
    provider:
      type: ALL_PRIVILEGES_PERMITTED
