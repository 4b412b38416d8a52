grouping: []
