---
argument_specs:
  main:
    short_description: Install, change or upgrade a limpet cluster
    description:
      - Runs install.sh on all members at once, and then on the witness. Ends when the cluster is complete.
      - Needs root on the nodes. For examples, see limpet help ansible.
    options:
      limpet_members:
        description: The inventory names of the members. The default is the group limpet_members.
        type: list
        elements: str
      limpet_witness:
        description: The inventory name of the witness, if there is one. The default is the group limpet_witness.
        type: list
        elements: str

      limpet_binary:
        description: The program for this host's processor, as a path on the control node.
        type: str
      limpet_installer:
        description: The install.sh of that program. The default is the one in the directory of limpet_binary.
        type: str
      limpet_mirror:
        description: The URL of a release mirror, from which each host downloads limpet. It replaces limpet_binary.
        type: str
      limpet_version:
        description: The release to get from limpet_mirror, such as v0.12.0.
        type: str

      limpet_token:
        description: The cluster's token, from limpet token generate. Each member needs it.
        type: str
        no_log: true
      limpet_flags:
        description: Further arguments of install.sh for this host, one in each element. They must have no secret.
        type: list
        elements: str
      limpet_invite_flags:
        description: Arguments of limpet witness invite, such as --boards=HOST,HOST.
        type: list
        elements: str
      limpet_notify_url:
        description: The URL of a webhook for notifications.
        type: str
        no_log: true
      limpet_wait:
        description: How long to wait until the cluster is complete. The default is 5m.
        type: str

      limpet_k3s:
        description: Make each member the datastore of the k3s server on its host. The role does not install k3s.
        type: bool
      limpet_k3s_token:
        description: The k3s token. By default, limpet derives it from limpet_token.
        type: str
        no_log: true
      limpet_k3s_replace:
        description: For one run, the inventory name of a new machine that takes over the Node of a lost k3s server.
        type: str

      limpet_backup:
        description: The destination of the continuous backup, which is a directory or a bucket.
        type: str
      limpet_backup_public_key:
        description: The key that encrypts the backup, from limpet backup key. limpet_backup needs it.
        type: str
      limpet_s3_access_key:
        description: The ID of the bucket's access key.
        type: str
        no_log: true
      limpet_s3_secret_key:
        description: The secret of the bucket's access key.
        type: str
        no_log: true

      limpet_restore:
        description: For one run, restore limpet_backup on the first member, after all nodes were lost.
        type: bool
      limpet_recovery_key:
        description: The recovery key of the backup. Only limpet_restore uses it.
        type: str
        no_log: true
