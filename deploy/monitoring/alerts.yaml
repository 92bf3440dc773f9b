# Alert rules for Prometheus: what somebody should look at on small boards.
#
# Use one scrape job for each cluster, with a name that begins with "limpet", and list only the members in it.
# limpet help monitoring has an example.
#
# critical: writes fail or soon will, or data is at risk; go now. warning: within a day. info: in time.
groups:
  - name: limpet
    rules:
      # A witness has a vote, too. "or 0 * up" stands in for boards that report nothing about it.
      - alert: LimpetQuorumLost
        expr: |
          sum by (job) (up{job=~"limpet.*"}) + max by (job) (limpet_witness_up{job=~"limpet.*"} or 0 * up{job=~"limpet.*"})
            <= (count by (job) (up{job=~"limpet.*"}) + max by (job) (limpet_witness_expected{job=~"limpet.*"} or 0 * up{job=~"limpet.*"})) / 2
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: 'Too few members of {{ $labels.job }} answer: {{ $value }}'
          description: >-
            Without a majority nothing can be written. Start the other members. If they are permanently lost, see
            limpet help failed-node/recover-from-a-lost-quorum.

      - alert: LimpetNoLeader
        expr: etcd_server_has_leader{job=~"limpet.*"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} sees no leader'
          description: >-
            It refuses writes and linearizable reads. If all members report this, the quorum is lost. If only this
            one does, it is cut off from the others: run limpet status there.

      - alert: LimpetMemberDown
        expr: up{job=~"limpet.*"} == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} does not answer'
          description: >-
            It is still a member, but cannot contribute to the quorum. Start it, replace the node,
            or remove it with limpet member remove.

      # For each board: one that cannot reach the witness cannot go on without the other board.
      - alert: LimpetWitnessAway
        expr: limpet_witness_up{job=~"limpet.*"} == 0 and limpet_witness_expected{job=~"limpet.*"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has no working witness'
          description: >-
            The witness has not joined, is off or cut off, or cannot write to its disk. With two nodes, one more failure
            stops the cluster. See limpet status on the node, and limpet witness status on the witness. If you have
            removed the witness permanently, turn --expect-witness off.

      - alert: LimpetWitnessDiskChangesData
        expr: max by (job) (limpet_witness_damaged{job=~"limpet.*"}) == 1
        labels: {severity: warning}
        annotations:
          summary: 'The disk of the witness of {{ $labels.job }} has corrupted or lost data: replace it'
          description: limpet status has the counts. See limpet help failed-node/a-card-that-changes-its-data.

      - alert: LimpetWitnessLogNearBound
        expr: |
          max by (job) (limpet_witness_log_bytes{job=~"limpet.*"} / (limpet_witness_max_log_bytes{job=~"limpet.*"} > 0)) > 0.7
            unless on (job) limpet_witness_only_copy{job=~"limpet.*"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'The log of the witness of {{ $labels.job }} is at {{ $value | humanizePercentage }} of its size limit'
          description: >-
            The witness keeps the writes that a node has missed. At its --max-log-bytes it drops the oldest ones, and
            writes continue. Bring that node back, or replace it.

      - alert: LimpetOnlyCompleteCopy
        expr: limpet_witness_only_copy{job=~"limpet.*"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has writes that neither the absent node nor the witness has'
          description: >-
            With two nodes, this disk holds the only complete copy. Save a snapshot to another machine. Then bring the
            other node back, or replace it.

      - alert: LimpetMemberLags
        expr: |
          max by (job) (etcd_server_proposals_committed_total{job=~"limpet.*"})
            - on (job) group_right () etcd_server_proposals_applied_total{job=~"limpet.*"} > 1000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} is {{ $value }} entries behind'
          description: Its disk, CPU or network is too slow to follow, or it is cut off. See its log and limpet status.

      - alert: LimpetPeerCutOff
        expr: etcd_network_active_peers{job=~"limpet.*"} == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has had no connection with member {{ $labels.Remote }} for 15 minutes'
          description: Member {{ $labels.Remote }} is off, or port 2380 between the two is blocked.

      - alert: LimpetLeaderChangesOften
        expr: increase(etcd_server_leader_changes_seen_total{job=~"limpet.*"}[1h]) > 4
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has seen {{ $value | humanize }} leaders in an hour'
          description: >-
            Usually a disk or the Wi-Fi stalls for longer than --election-timeout. Run limpet doctor, which names
            the cause. If you cannot fix that, raise the flag on all members.

      - alert: LimpetRestartsOften
        expr: changes(process_start_time_seconds{job=~"limpet.*"}[1h]) > 2
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has started {{ $value }} times in an hour'
          description: Its log says why it stopped. Common causes are a weak power supply and too little memory.

      # limpet status and the console say "slow disk" and "stalled" at the limits of these two rules.
      - alert: LimpetDiskSlow
        expr: |
          histogram_quantile(0.99, sum by (job, instance, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~"limpet.*"}[10m]))) > 0.5
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'One write in a hundred takes {{ $value | humanizeDuration }} to reach the disk of {{ $labels.instance }}'
          description: >-
            A full, worn or shared SD card can cause this. While this member is the leader, every write waits for its
            disk. Kubernetes components exit if they cannot renew their Leases within seconds.

      - alert: LimpetDiskStalls
        expr: limpet_raft_log_current_write_seconds{job=~"limpet.*"} >= 5
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'A write has waited {{ $value | humanizeDuration }} for the disk of {{ $labels.instance }}'
          description: This member stores nothing meanwhile. Look for errors in dmesg, and replace the disk.

      - alert: LimpetDiskRefusesWrites
        expr: limpet_disk_writable{job=~"limpet.*"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} cannot write its database'
          description: The disk is full, or has become read-only. The member's log has the error. See limpet help disk-full.

      # The count survives restarts, and begins anew on another disk.
      - alert: LimpetDiskChangesData
        expr: limpet_damage_found_total{job=~"limpet.*"} > 0
        labels: {severity: warning}
        annotations:
          summary: 'The disk of {{ $labels.instance }} has corrupted or lost data {{ $value }} times: replace it'
          description: >-
            The disk is likely to corrupt data again, even if everything is repaired now.
            See limpet help failed-node/a-card-that-changes-its-data.

      - alert: LimpetDamageNotRepaired
        expr: limpet_damage_unrepaired{job=~"limpet.*"} > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has damaged data that it could not repair'
          description: >-
            No other member, snapshot or backup has given it a good copy, or a snapshot is damaged. limpet status names
            the files, and limpet check on that node names the keys.

      - alert: LimpetDatabaseBehind
        expr: limpet_tail_pending_bytes{job=~"limpet.*"} > 8 * 1024 * 1024
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value | humanize1024 }}B of changes wait for the database of {{ $labels.instance }}'
          description: >-
            The disk is too slow, or refuses writes. The changes are safe in the raft log, but the log cannot be
            trimmed, and writes slow down.

      - alert: LimpetRaftLogGrows
        expr: limpet_raft_log_bytes{job=~"limpet.*"} > 96 * 1024 * 1024
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'The raft log of {{ $labels.instance }} has grown to {{ $value | humanize1024 }}B'
          description: >-
            The log is normally trimmed at --max-log-bytes (64 MiB by default). It grows beyond that if writes to the
            database lag. If you change that flag, adjust this rule.

      - alert: LimpetDatabaseNearQuota
        expr: |
          etcd_mvcc_db_total_size_in_bytes{job=~"limpet.*"} / (etcd_server_quota_backend_bytes{job=~"limpet.*"} > 0) > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'The database of {{ $labels.instance }} is at {{ $value | humanizePercentage }} of its quota'
          description: >-
            At 100 % the cluster raises the alarm NOSPACE and refuses writes. Raise --quota-backend-bytes, or run
            limpet compact --force, which removes all history.
            limpet help schema has a query that shows the size of each key prefix.

      - alert: LimpetClientsRefused
        expr: |
          sum by (job, instance) (increase(limpet_client_memory_refusals_total{job=~"limpet.*", reason=~"call|connection"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} refuses clients for lack of memory'
          description: Give this member more memory. Kubernetes opens a connection for each CRD. See limpet help memory.

      - alert: LimpetKeysNearMemory
        expr: |
          max by (job, smallest) (limpet_key_memory_bytes{job=~"limpet.*"} / limpet_key_memory_limit_bytes{job=~"limpet.*"}) >= 0.8 < 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'The keys use {{ $value | humanizePercentage }} of the memory that {{ $labels.smallest }} has for them'
          description: >-
            At 100 % new keys are refused. Delete keys and compact, or give that member more memory.
            See limpet help memory/the-alarm.

      - alert: LimpetKeyMemoryFull
        expr: |
          max by (job, smallest) (limpet_key_memory_bytes{job=~"limpet.*"} / limpet_key_memory_limit_bytes{job=~"limpet.*"}) >= 1
        labels: {severity: critical}
        annotations:
          summary: 'New keys are refused in {{ $labels.job }}: {{ $labels.smallest }} has no memory for them'
          description: >-
            Delete keys and compact, or give that member more memory. The alarm clears by itself.
            See limpet help memory/the-alarm.

      - alert: LimpetNoSpaceAlarm
        expr: limpet_alarms{alarm="NOSPACE",job=~"limpet.*"} > 0
        labels: {severity: critical}
        annotations:
          summary: 'The alarm NOSPACE is raised in {{ $labels.job }}: writes are refused'
          description: >-
            If a disk is full, free some space. If the database has reached its quota, run limpet compact. See limpet
            help disk-full.

      - alert: LimpetCorruptAlarm
        expr: limpet_alarms{alarm="CORRUPT",job=~"limpet.*"} > 0
        labels: {severity: critical}
        annotations:
          summary: 'The alarm CORRUPT is raised in {{ $labels.job }}'
          description: >-
            Writes are refused, because no majority of the members has the same data, or somebody raised the alarm
            by hand. See limpet help failed-node/members-with-different-data.

      - alert: LimpetProposalsFail
        expr: increase(etcd_server_proposals_failed_total{job=~"limpet.*"}[15m]) > 5
        labels: {severity: warning}
        annotations:
          summary: '{{ $value | humanize }} writes failed at {{ $labels.instance }} in 15 minutes'
          description: >-
            The cluster had no leader, or the leader's disk or network stalled during these writes.

      - alert: LimpetStrangersAtThePeerPort
        expr: increase(limpet_peer_rejected_connections_total{job=~"limpet.*",reason=~"certificate|plain|tls|refused"}[15m]) > 20
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} rejected {{ $value | humanize }} connections in 15 minutes: {{ $labels.reason }}'
          description: Something without this cluster's token connects to port 2380, such as a node with a different token or none. limpet status names it.

      - alert: LimpetClockWrong
        expr: abs(limpet_clock_seconds{job=~"limpet.*"} - timestamp(limpet_clock_seconds{job=~"limpet.*"})) > 60
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'The clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}'
          description: Replication does not depend on the clock, but certificates, logs and Kubernetes do. Check that the node can reach a time server.

      # If a program renews certificates that last 90 days or less, lower the 30 days.
      - alert: LimpetCertificateExpires
        expr: (limpet_certificate_expiry_timestamp_seconds{job=~"limpet.*"} > 0) - time() < 30 * 86400 > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'A certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}'
          description: limpet doctor names the file. Renew it, and replace the file; the member needs no restart.

      - alert: LimpetCertificateExpired
        expr: (limpet_certificate_expiry_timestamp_seconds{job=~"limpet.*"} > 0) <= time()
        labels: {severity: critical}
        annotations:
          summary: 'A certificate of {{ $labels.instance }} has expired'
          description: Open connections keep working, but new ones fail. limpet doctor names the file. Do not restart a member until it is replaced.

      - alert: LimpetFilesRunOut
        expr: os_fd_used{job=~"limpet.*"} / os_fd_limit{job=~"limpet.*"} > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} is at {{ $value | humanizePercentage }} of its open file limit'
          description: Each client connection counts as a file. Raise LimitNOFILE, or find the client that opens so many.

      - alert: LimpetWearsTheDisk
        expr: rate(etcd_disk_wal_write_bytes_total{job=~"limpet.*"}[6h]) > 200 * 1024
        for: 6h
        labels: {severity: info}
        annotations:
          summary: '{{ $labels.instance }} has written {{ $value | humanize1024 }}B/s of raft log for hours'
          description: >-
            That is more than 17 GB a day, without the database. A client writes constantly; limpet wear shows
            which keys. See limpet help slow/sd-cards.

      # The finding becomes a warning only after five minutes, which is enough for a reboot.
      - alert: LimpetK3sServerDown
        expr: max by (job) (limpet_finding{job=~"limpet.*",id="k3s-servers",level="warning"})
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: 'A k3s server of {{ $labels.job }} is down, or keeps restarting'
          description: >-
            limpet status names the server. Run limpet doctor there. If you have retired the server, delete its Node.
            See limpet help doctor/k3s-servers.

      - alert: LimpetSnapshotsFail
        expr: max by (job) (limpet_finding{job=~"limpet.*",id="snapshot-failed"})
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: 'A member of {{ $labels.job }} has not been able to take or upload its snapshot for an hour'
          description: >-
            Recent writes are in no snapshot. Run limpet doctor for the reason; often a disk is full, or a bucket is
            unreachable. See limpet help snapshots.

      # Only the member that ships knows exactly how far the backup is, so the smallest lag counts.
      - alert: LimpetBackupBehind
        expr: min by (job) (limpet_backup_lag_seconds{job=~"limpet.*"} - (limpet_backup_interval_seconds{job=~"limpet.*"} > 0)) > 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'The continuous backup of {{ $labels.job }} is {{ $value | humanizeDuration }} late'
          description: The newest changes cannot be restored. limpet backup status has the reason; often a disk is full or not mounted. See limpet help backup.

      - alert: LimpetBackupStopped
        expr: max by (job) (limpet_backup_shipping{job=~"limpet.*"} and limpet_backup_interval_seconds{job=~"limpet.*"} > 0) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'No member of {{ $labels.job }} can upload the continuous backup'
          description: limpet status has the reason for each member. If the backup is no longer wanted, run limpet backup disable.

      # The board's clock has set the time of the check. That is 0 until the first one, which the two hours allow for.
      - alert: LimpetBackupNotChecked
        expr: |
          min by (job) (limpet_clock_seconds{job=~"limpet.*"} - limpet_backup_checked_timestamp_seconds{job=~"limpet.*"}
            - 1.5 * (limpet_backup_generation_seconds{job=~"limpet.*"} > 0)) > 0
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: 'The continuous backup of {{ $labels.job }} is overdue for verification'
          description: It is not known whether the backup can be restored. limpet status has the reason; limpet backup verify reads it now.

      # This covers doctor's findings about the cluster, but not its test write or its checks of the local machine.
      # The rules above name the most urgent causes sooner.
      - alert: LimpetNeedsAttention
        expr: max by (job) (limpet_verdict{job=~"limpet.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.job }} needs attention'
          description: >-
            Run limpet doctor for the cause and the fix. The metric limpet_finding has the IDs of the findings. See
            limpet help doctor.

      - alert: LimpetVersionsDiffer
        expr: count by (job) (count by (job, version) (limpet_build_info{job=~"limpet.*"})) > 1
        for: 1d
        labels: {severity: info}
        annotations:
          summary: '{{ $labels.job }} has run {{ $value }} versions for a day'
          description: Members of two versions work together, but you should finish the upgrade.
