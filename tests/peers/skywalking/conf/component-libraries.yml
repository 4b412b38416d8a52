{Unknown: {id: 0}, Component-Server-Mappings: {}}
