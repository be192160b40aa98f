{{- $name := include "shardwright.name" . }}
{{- $service := .Values.proxy.service }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "shardwright.labels" (list $ "proxy") | nindent 4 }}
  {{- with $service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $service.type }}
  {{- with $service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector: {{- include "shardwright.selector" (list $ "proxy") | nindent 4 }}
  ports:
    - {name: mysql, port: {{ $service.port }}, targetPort: mysql}
---
# A separate Service, so that a load balancer for clients does not expose the admin port.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-admin
  labels: {{- include "shardwright.labels" (list $ "admin") | nindent 4 }}
spec:
  selector: {{- include "shardwright.selector" (list $ "proxy") | nindent 4 }}
  ports:
    - {name: admin, port: 8080, targetPort: admin}
