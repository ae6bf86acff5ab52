# Optional: a CA for this cluster alone, so that each pod gets a key of its own in place of the shared one.
# Needs cert-manager and its csi-driver: see "Certificates" in docs/kubernetes.md.
# Anyone who can create pods or certificates in the namespace can get a member's certificate, or an operator's.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: planner-self-signed
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: planner-ca
spec:
  isCA: true
  commonName: planner CA
  secretName: planner-ca
  # Ten years.
  duration: 87600h
  # A new key at renewal would split the members into two that trust different CAs.
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
  issuerRef: {name: planner-self-signed}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: planner
spec:
  ca: {secretName: planner-ca}
