schemaName: shop
dataSources:
  ds0:
    url: jdbc:mysql://ADDRESS/DATABASE?allowPublicKeyRetrieval=true&sessionVariables=transaction_isolation%3D'READ-COMMITTED',max_execution_time%3D5000,innodb_lock_wait_timeout%3D4
    username: DATABASE
    password: PASSWORD
    maxPoolSize: 50
    minPoolSize: 1
