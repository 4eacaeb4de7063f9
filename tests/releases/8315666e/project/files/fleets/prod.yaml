clusters:
  - {name: east, labels: {region: eu}}
  - {name: west, labels: {region: us}}
overrides:
  - select: region=us
    values: [us.yaml]
    patches:
      - {target: ConfigMap/db, merge: {data: {replica: "true"}}}
