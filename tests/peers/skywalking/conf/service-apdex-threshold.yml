default: 500
