{{- $name := include "shardwright.name" . }}
{{- $monitoring := .Values.monitoring }}
{{- if $monitoring.serviceMonitor }}
{{- $proxies := dict "service" "admin" "pods" "proxy" "job" "shardwright" "serverName" "localhost" }}
{{- $nodes := dict "service" "meta" "pods" "meta" "job" "shardwright-meta" "serverName" (printf "%s-meta-1.%s" $name (include "shardwright.metaDomain" .)) }}
{{- range list $proxies $nodes }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}-{{ .pods }}
  labels:
    {{- include "shardwright.labels" (list $ .pods) | nindent 4 }}
    {{- with $monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- include "shardwright.selector" (list $ .service) | nindent 6 }}
  endpoints:
    - port: {{ .service }}
      path: /metrics
      scheme: https
      interval: {{ $monitoring.interval }}
      tlsConfig:
        # Pods are scraped by IP address, and all have the same certificate.
        serverName: {{ .serverName }}
        ca:
          secret: {name: {{ include "shardwright.tlsSecret" (list $ .pods) }}, key: ca.crt}
      # The alert rules select by job.
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ .job }}}
{{- end }}
{{- end }}
{{- if $monitoring.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels:
    {{- include "shardwright.labels" (list $ "rules") | nindent 4 }}
    {{- with $monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  groups:
    {{- (.Files.Get "files/rules.yml" | fromYaml).groups | required "files/rules.yml has no rules" | toYaml | nindent 4 }}
    # A pod that does not exist is not scraped, so `up == 0` misses it.
    - name: shardwright-pods
      rules:
        - alert: ShardwrightNoProxy
          expr: absent(up{job="shardwright", namespace="{{ .Release.Namespace }}"} == 1)
          for: 1m
          labels: {severity: critical}
          annotations:
            summary: No proxy is running in namespace {{ .Release.Namespace }}
            description: Clients cannot connect. Run `kubectl describe {{ include "shardwright.proxyKind" . | lower }} {{ $name }}-proxy`.
        - alert: ShardwrightMetadataPodsMissing
          expr: (sum(up{job="shardwright-meta", namespace="{{ .Release.Namespace }}"}) or vector(0)) < {{ .Values.meta.replicas }}
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: Fewer than {{ .Values.meta.replicas }} metadata nodes are running in namespace {{ .Release.Namespace }}
            description: Failovers and DDL need a majority. Run `kubectl describe statefulset {{ $name }}-meta`.
{{- end }}
