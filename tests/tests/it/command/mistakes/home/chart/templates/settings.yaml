apiVersion: v1
kind: ConfigMap
metadata:
  name: app
data:
  title: {{ required "title is needed" .Values.title | quote }}
