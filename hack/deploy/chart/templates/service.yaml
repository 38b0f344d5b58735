apiVersion: v1
kind: Service
metadata:
  name: {{ include "headroom.name" . }}
  {{- include "headroom.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  # Nodes must find each other before they are ready, and they serve clients while they rebalance.
  publishNotReadyAddresses: true
  selector:
    {{- include "headroom.selector" . | nindent 4 }}
  ports:
    - {name: headroom, port: 4300, protocol: UDP}
    - {name: headroom-tcp, port: 4300, protocol: TCP}
    - {name: http, port: 9300, protocol: TCP}
