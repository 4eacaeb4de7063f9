apiVersion: v1
kind: ConfigMap
metadata: {name: db}
data:
  url: "${{ vars.url }}/db"
  pool: "size ${{ vars.pool.size }}, idle ${{ vars.pool.idle }}"
  licence: "${{ vars.seats }} seats, ${{ vars.licence }}"
  place: "${{ cluster.name }} in ${{ cluster.labels.region }}"
  shell: "${{ env.SHELL }}"
  literal: "$${{ vars.url }}"
