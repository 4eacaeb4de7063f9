domain: none.example
pool: {size: 1, idle: 1}
