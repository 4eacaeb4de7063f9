# A model that is not in the planner's built-in registry.
id: 5b1e9f5c-0000-4000-8000-000000000001
name: shop
schemaVersion: designs.meshery.io/v1beta1
version: 0.0.1
components:
  - id: 00000000-0000-4000-8000-00004fe3b4a1
    displayName: mesh
    schemaVersion: components.meshery.io/v1beta1
    component: {version: , kind: IstioMesh, schema: ""}
    modelReference: {name: istio, version: v1.0.0}
    metadata: {isAnnotation: false}
    configuration: {}
  - id: 00000000-0000-4000-8000-0000502dbedd
    displayName: a
    schemaVersion: components.meshery.io/v1beta1
    component: {version: v1, kind: ConfigMap, schema: ""}
    modelReference: {name: kubernetes, version: v1.0.0}
    metadata: {isAnnotation: false}
    configuration: {}
