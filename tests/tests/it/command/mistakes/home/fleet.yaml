clusters:
  - name: east
stages:
  - name: all
