# The permissions that --kubernetes needs in its namespace (loadgen/docs/kubernetes.md).
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: headroom-benchmark
rules:
  - apiGroups: [batch]
    resources: [jobs]
    verbs: [create, get, list, watch, patch, delete]
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [create, get, list, watch, delete]
  - apiGroups: [""]
    resources: [pods, persistentvolumeclaims]
    verbs: [get, list, watch, delete]
  - apiGroups: [""]
    resources: [pods/exec]
    verbs: [get, create]
  - apiGroups: [""]
    resources: [events]
    verbs: [list]
