apiVersion: v1
kind: Service
metadata:
  name: {{ include "headroom.name" . }}
  {{- include "headroom.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  # Nodes must find each other before they are ready. Clients use these addresses only as seeds.
  publishNotReadyAddresses: true
  selector:
    {{- include "headroom.selector" . | nindent 4 }}
  ports:
    - {name: headroom, port: 4300, protocol: UDP}
    - {name: headroom-tcp, port: 4300, protocol: TCP}
    - {name: http, port: 9300, protocol: TCP}
{{- with include "headroom.redisPort" . }}
---
# A plain Redis client uses a single address, so this Service balances its connections.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "headroom.name" $ }}-redis
  {{- include "headroom.metadata" $ | nindent 2 }}
spec:
  selector:
    {{- include "headroom.selector" $ | nindent 4 }}
  ports:
    - {name: redis, port: {{ . }}, targetPort: redis, protocol: TCP}
{{- end }}
