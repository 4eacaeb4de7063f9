# A dependency on a drawing is satisfied and creates no edge.
id: 5b1e9f5c-0000-4000-8000-000000000001
name: shop
schemaVersion: designs.meshery.io/v1beta1
version: 0.0.1
components:
  - id: 00000000-0000-4000-8000-000011747769
    displayName: note
    component: {version: core.meshery.io/v1alpha1, kind: TextBox}
    modelReference: {name: meshery-core}
    metadata: {isAnnotation: true, dependsOn: []}
  - id: 00000000-0000-4000-8000-00005214f9c6
    displayName: web
    schemaVersion: components.meshery.io/v1beta1
    component: {version: v1, kind: ConfigMap, schema: ""}
    modelReference: {name: kubernetes, version: v1.0.0}
    metadata: {isAnnotation: false, dependsOn: [note]}
    configuration: {}
  - id: 00000000-0000-4000-8000-0000967022a4
    displayName: api
    schemaVersion: components.meshery.io/v1beta1
    component: {version: v1, kind: ConfigMap, schema: ""}
    modelReference: {name: kubernetes, version: v1.0.0}
    metadata: {isAnnotation: false, dependsOn: [web, note]}
    configuration: {}
