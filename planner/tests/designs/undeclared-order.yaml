# Undeclared order: a namespace and a CRD come before the components that need them.
id: 5b1e9f5c-0000-4000-8000-000000000001
name: shop
schemaVersion: designs.meshery.io/v1beta1
version: 0.0.1
components:
  - id: 00000000-0000-4000-8000-0000532bae6c
    displayName: widget
    schemaVersion: components.meshery.io/v1beta1
    component: {version: shop.example/v1, kind: Widget, schema: ""}
    modelReference: {name: kubernetes, version: v1.0.0}
    metadata: {isAnnotation: false}
    configuration: {metadata: {namespace: retail}}
  - id: 00000000-0000-4000-8000-0000f88306f5
    displayName: config
    schemaVersion: components.meshery.io/v1beta1
    component: {version: v1, kind: ConfigMap, schema: ""}
    modelReference: {name: kubernetes, version: v1.0.0}
    metadata: {isAnnotation: false}
    configuration: {metadata: {namespace: retail}}
  - id: 00000000-0000-4000-8000-00000f960ef3
    displayName: retail
    schemaVersion: components.meshery.io/v1beta1
    component: {version: v1, kind: Namespace, schema: ""}
    modelReference: {name: kubernetes, version: v1.0.0}
    metadata: {isAnnotation: false}
    configuration: {}
  - id: 00000000-0000-4000-8000-0000824f4ab2
    displayName: widgets.shop.example
    schemaVersion: components.meshery.io/v1beta1
    component: {version: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, schema: ""}
    modelReference: {name: kubernetes, version: v1.0.0}
    metadata: {isAnnotation: false}
    configuration: {spec: {group: shop.example, scope: Namespaced, names: {kind: Widget, plural: widgets}, versions: [{name: v1, served: true, storage: true}]}}
