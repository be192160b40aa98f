{{/* Prefix of all object names. Short enough for the suffixes that Kubernetes adds to pods and labels. */}}
{{- define "shardwright.name" -}}
{{- $name := ternary .Release.Name (printf "%s-shardwright" .Release.Name) (contains "shardwright" .Release.Name) -}}
{{- if gt (len $name) 46 }}{{ fail (printf "the name %s has more than 46 characters: use a shorter release name" $name) }}{{ end -}}
{{- $name -}}
{{- end }}

{{/* The DNS domain of the release's Services. */}}
{{- define "shardwright.domain" -}}
{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The DNS domain of the metadata nodes. */}}
{{- define "shardwright.metaDomain" -}}
{{ include "shardwright.name" . }}-meta.{{ include "shardwright.domain" . }}
{{- end }}

{{/* The addresses of the metadata nodes in order of their ids, separated by spaces. */}}
{{- define "shardwright.metaEndpoints" -}}
{{- range $i := until (int .Values.meta.replicas) -}}
{{ if $i }} {{ end }}{{ include "shardwright.name" $ }}-meta-{{ add1 $i }}.{{ include "shardwright.metaDomain" $ }}:7001
{{- end -}}
{{- end }}

{{/* The DNS names of the proxies, separated by spaces. */}}
{{- define "shardwright.proxyHosts" -}}
{{- $name := include "shardwright.name" . -}}
{{- $namespace := .Release.Namespace -}}
localhost
{{- range list $name (print $name "-admin") }} {{ . }} {{ . }}.{{ $namespace }} {{ . }}.{{ $namespace }}.svc {{ . }}.{{ include "shardwright.domain" $ }}{{ end -}}
{{- range .Values.proxy.hosts }} {{ . }}{{ end -}}
{{- end }}

{{/* The proxies' workload kind. Only a StatefulSet gives each pod its own volume and a stable name. */}}
{{- define "shardwright.proxyKind" -}}
{{ ternary "StatefulSet" "Deployment" .Values.proxy.persistence.enabled }}
{{- end }}

{{- define "shardwright.tokenSecret" -}}
{{ .Values.tokenSecret | default (print (include "shardwright.name" .) "-tokens") }}
{{- end }}

{{/* The templates below take (list $ COMPONENT). */}}

{{- define "shardwright.tlsSecret" -}}
{{- $ := first . }}{{ $component := last . -}}
{{ (get $.Values $component).tlsSecret | default (printf "%s-%s-tls" (include "shardwright.name" $) $component) }}
{{- end }}

{{- define "shardwright.selector" -}}
app.kubernetes.io/name: shardwright
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{- define "shardwright.labels" -}}
{{- $ := first . -}}
{{ include "shardwright.selector" . }}
app.kubernetes.io/managed-by: {{ $.Release.Service }}
helm.sh/chart: {{ printf "%s-%s" $.Chart.Name $.Chart.Version | replace "+" "_" }}
{{- end }}

{{/* The fields that all pods have. The init Job is placed like a metadata node. */}}
{{- define "shardwright.pod" -}}
{{- $ := first . }}{{ $values := get $.Values (last .) -}}
automountServiceAccountToken: false
# The variables of a Service named shardwright-* could be mistaken for configuration.
enableServiceLinks: false
securityContext: {{- toYaml $.Values.podSecurityContext | nindent 2 }}
{{- with $.Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . | quote }}
  {{- end }}
{{- end }}
{{- range $key := list "priorityClassName" "nodeSelector" "tolerations" }}
{{- with get $values $key }}
{{ toYaml (dict $key .) }}
{{- end }}
{{- end }}
{{- end }}

{{/* Keeps the pods of a component apart. */}}
{{- define "shardwright.spread" -}}
{{- $values := get (first .).Values (last .) }}{{ $selector := include "shardwright.selector" . -}}
topologySpreadConstraints:
{{- with $values.topologySpreadConstraints }}
  {{- toYaml . | nindent 2 }}
{{- else }}
  {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
  - topologyKey: {{ . }}
    maxSkew: 1
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels: {{- $selector | nindent 8 }}
  {{- end }}
{{- end }}
{{- with $values.affinity }}
affinity: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* The fields that all containers have. Takes $. */}}
{{- define "shardwright.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The probes of a server. Takes the name of the port. */}}
{{- define "shardwright.probes" -}}
startupProbe:
  httpGet: {path: /healthz, port: {{ . }}, scheme: HTTPS}
  periodSeconds: 2
  timeoutSeconds: 5
  failureThreshold: 150
livenessProbe:
  httpGet: {path: /healthz, port: {{ . }}, scheme: HTTPS}
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
readinessProbe:
  httpGet: {path: /readyz, port: {{ . }}, scheme: HTTPS}
  periodSeconds: 2
  timeoutSeconds: 5
  failureThreshold: 3
{{- end }}
