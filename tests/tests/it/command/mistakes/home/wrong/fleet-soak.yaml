clusters:
  - name: east
stages:
  - name: all
    soak: 5
