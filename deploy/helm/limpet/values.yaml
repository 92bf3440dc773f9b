# What is not said here is as in deploy/kubernetes, whose manifests this chart installs.

# Empty: limpet:VERSION, the image of the release that the chart belongs to.
image: ""

# Members. Read "Scale down" in docs/kubernetes.md before you choose fewer than there are.
# Without a value: 3, and an upgrade of a release with more members is refused.
replicas:

storage:
  size: 8Gi
  # StorageClass of the volumes; empty: the cluster's default. It cannot be changed later.
  className: ""

# How long old versions of keys are kept; 0: until a client compacts, or the quota is full.
# Without a value it is 24h, and an upgrade of a release with another time is refused.
historyRetention:

token:
  # Secret that has the cluster's token under the key token.
  secret: limpet-token
  # A token, for which the chart makes that Secret; empty: it is there already.
  # Once the Secret exists, it keeps its token, also after helm uninstall.
  value: ""
  # The old token, if value is to replace it. See "A new token" in docs/kubernetes.md.
  replaces: ""

# One more vote for 2 or 4 members, on a node of its own. See "Two members and a witness" in docs/kubernetes.md.
witness:
  # true or false. Without a value there is none, and an upgrade of a release with a witness is refused.
  enabled:
  # Secret that has the output of limpet witness invite under the key invite.
  secret: limpet-witness
  # An invite, for which the chart makes that Secret; empty: you make it.
  invite: ""
  # StorageClass of its volume of 1Gi; empty: the cluster's default.
  storageClassName: ""
  nodeSelector: {}
  tolerations: []

# Clients speak TLS, and show certificates that limpet cert client makes. false: plain HTTP.
# Without a value it is true, unless the installed members serve plain HTTP. helm template cannot see them.
tls:

# The continuous backup. See "Back up and restore" in docs/kubernetes.md.
# An upgrade may remove the backup only with the word none as place or claim.
backup:
  # s3://bucket/folder, with the endpoint and the keys of s3 below; empty: no backup.
  place: ""
  # A volume for the backup instead of a bucket: the name of a claim that you have made.
  claim: ""
  # The public key from limpet backup key, also for s3.bucket; none: no encryption. A new destination needs one of them.
  publicKey: ""
  # A member with an empty volume restores from the backup. Only for replicas: 1.
  # true or false. Without a value it does not, and an upgrade of a release that does is refused.
  restoreIfEmpty:
  # Secret that has the recovery key under the key recovery-key. With publicKey, a restore needs it.
  recoveryKeySecret: limpet-recovery-key

# The store of backup.place. With a bucket, the leader uploads its snapshots there.
s3:
  # An upgrade may remove the bucket only with the word none.
  bucket: ""
  folder: ""
  endpoint: s3.amazonaws.com
  region: ""
  # Port of the endpoint, which the NetworkPolicy lets members reach.
  port: 443
  # Secret that has the keys access-key and secret-key.
  secret: limpet-s3
  # ConfigMap that has the authorities of the endpoint's certificate under the key ca.crt. The image
  # has none of its own.
  authorities: limpet-s3-ca

# Requests and limits of each member; empty: those of deploy/kubernetes.
resources: {}

# Where members may run, as in a pod's spec. The witness has its own values.
nodeSelector: {}
tolerations: []
affinity: {}
# true: members share a node instead of waiting for a tainted or drained one. Without a
# value, they do so only if they already share one, or if there are fewer usable nodes than
# members. helm template sees no nodes, and means false. Set it if you may not list nodes.
shareNodes:

# For the pods of members and witness.
priorityClassName: ""
podAnnotations: {}

# A Job for stopped members; only for helm template. See "Restore all pods" and "Recover a lost quorum" in docs/kubernetes.md.
job:
  # ID of the cluster in the backup, which the Job restores to a new volume of limpet-0.
  restore: ""
  # The time to restore, such as 2026-12-18T14:03:00Z; empty: the newest state.
  at: ""
  # Name of the pod whose data becomes a new cluster.
  recover: ""
