{{- /*
Each Secret is generated once and read back on later runs. Like the metadata volumes, the Secrets outlive
`helm uninstall`, so that clients can still verify a reinstalled cluster.
*/ -}}
{{- $name := include "shardwright.name" . }}
{{- if not .Values.tokenSecret }}
{{- $old := (lookup "v1" "Secret" .Release.Namespace (include "shardwright.tokenSecret" .)).data | default dict }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "shardwright.tokenSecret" . }}
  labels: {{- include "shardwright.labels" (list $ "tokens") | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
data:
  {{- range list "cluster.token" "admin.token" }}
  {{ . }}: {{ get $old . | default (randAlphaNum 48 | b64enc) }}
  {{- end }}
{{- end }}

{{- if not (and .Values.proxy.tlsSecret .Values.meta.tlsSecret) }}
{{- $ca := dict }}
{{- with (lookup "v1" "Secret" .Release.Namespace (print $name "-ca")).data }}
  {{- $ca = buildCustomCert (get . "tls.crt") (get . "tls.key") }}
{{- else }}
  {{- $ca = genCA (print $name " CA") 7300 }}
{{- end }}
---
# No pod mounts the CA's key.
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ $name }}-ca
  labels: {{- include "shardwright.labels" (list $ "ca") | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
data:
  tls.crt: {{ $ca.Cert | b64enc }}
  tls.key: {{ $ca.Key | b64enc }}

{{- $hosts := dict "proxy" (include "shardwright.proxyHosts" .) "meta" (print "*." (include "shardwright.metaDomain" .)) }}
{{- range $component, $names := $hosts }}
{{- if not (get $.Values $component).tlsSecret }}
{{- $secret := include "shardwright.tlsSecret" (list $ $component) }}
{{- $old := lookup "v1" "Secret" $.Release.Namespace $secret }}
{{- $inputs := list $names $.Values.certificateDays $ca.Cert | toJson | sha256sum }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ $secret }}
  labels: {{- include "shardwright.labels" (list $ $component) | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
    # The certificate is reissued when its names, validity or CA change.
    checksum/inputs: {{ $inputs | quote }}
data:
  ca.crt: {{ $ca.Cert | b64enc }}
  {{- if eq $inputs (dig "metadata" "annotations" "checksum/inputs" "" $old) }}
  tls.crt: {{ get $old.data "tls.crt" }}
  tls.key: {{ get $old.data "tls.key" }}
  {{- else }}
  {{- $addresses := ternary (list "127.0.0.1") (list) (eq $component "proxy") }}
  {{- $new := genSignedCert (print $name "-" $component) $addresses (splitList " " $names | toJson | fromJsonArray) (int $.Values.certificateDays) $ca }}
  tls.crt: {{ $new.Cert | b64enc }}
  tls.key: {{ $new.Key | b64enc }}
  {{- end }}
{{- end }}
{{- end }}
{{- end }}
