cluster:
  - name: east
