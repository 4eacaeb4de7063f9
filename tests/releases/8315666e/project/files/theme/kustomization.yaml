configMapGenerator: [{name: theme, literals: [colour=blue]}]
