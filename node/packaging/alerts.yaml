# Alerting rules for Prometheus: name this file under `rule_files`.
# They expect one cluster, whose nodes are all scraped by the job `keepstone`.
groups:
  - name: keepstone
    rules:
      - alert: KeepstoneObjectsUnreadable
        expr: max(keepstone_cluster_volumes{spare="-1"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "Objects cannot be read. Bring drives back."}
      - alert: KeepstoneObjectsLost
        expr: max(keepstone_cluster_objects_lost) > 0
        labels: {severity: critical}
        annotations: {summary: "Objects are lost. `keepstone status` names them."}
      - alert: KeepstoneNoSpareDrive
        expr: max(keepstone_cluster_volumes{spare="0"}) > 0
        for: 15m
        labels: {severity: critical}
        annotations: {summary: "The next drive that fails takes objects with it."}
      - alert: KeepstoneWritesRefused
        expr: max(keepstone_cluster_writable) == 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "PUTs are refused. `keepstone status` says why."}
      - alert: KeepstoneDriveOffline
        expr: min by (drive) (keepstone_drive_open) == 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "Drive {{ $labels.drive }} is offline or hangs."}
      - alert: KeepstoneNoLeader
        expr: absent(keepstone_cluster_well)
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "The root group has no leader, or the leader is not scraped."}
      - alert: KeepstoneCriticalCheck
        expr: keepstone_cluster_check{severity="critical"} == 0
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "The check {{ $labels.code }} fails, so requests fail or data may be lost. See `keepstone status`."}
      - alert: KeepstoneNotWell
        expr: max(keepstone_cluster_well) == 0
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "Not all is well, or a rebuild or drain still runs. See `keepstone status`."}
      - alert: KeepstoneSlotsUnread
        expr: keepstone_drive_slots_unread > 0
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "Slots of drive {{ $labels.drive }} are not served. See the log of {{ $labels.instance }}."}
      - alert: KeepstoneCertificateExpires
        expr: (keepstone_certificate_expiry_timestamp_seconds > 0) - time() < 7 * 86400
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "The certificate of {{ $labels.instance }} ends within a week."}
      - alert: KeepstoneJobPanicked
        expr: increase(keepstone_job_panics_total[1h]) > 0
        labels: {severity: warning}
        annotations: {summary: "The job {{ $labels.name }} has met a bug. Report it with the log of {{ $labels.instance }}."}
      - alert: KeepstoneAuditGap
        expr: keepstone_cluster_check{code="audit-complete"} == 0
        labels: {severity: warning}
        annotations: {summary: "A node has lost audit records. `keepstone audit --since 1h` says when and why."}
      - alert: KeepstoneAuditUndelivered
        expr: keepstone_cluster_check{code="audit-delivered"} == 0
        labels: {severity: warning}
        annotations: {summary: "An audit webhook takes no records. `keepstone status` names it. Mend it before the nodes drop them."}
      - alert: KeepstoneNodeDown
        expr: up{job="keepstone"} == 0 or up{product="keepstone"} == 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The node at {{ $labels.instance }} does not answer."}
      - alert: KeepstoneDriveFilling
        expr: keepstone_drive_free_bytes / keepstone_drive_size_bytes < 0.1
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "Drive {{ $labels.drive }} is 90% full. A full store refuses PUTs."}
      - alert: KeepstoneBucketQuotaFilling
        expr: max by (bucket) (keepstone_bucket_quota_used_ratio) > 0.9
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "Bucket {{ $labels.bucket }} has used 90% of its quota, at which PUTs are refused. See `keepstone usage`."}
      - alert: KeepstoneAccountQuotaFilling
        expr: max by (account) (keepstone_account_quota_used_ratio) > 0.9
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "Account {{ $labels.account }} has used 90% of its quota, at which writes are refused. See `keepstone usage`."}
      - alert: KeepstoneQuotaRefusesWrites
        expr: sum by (account) (increase(keepstone_account_refusals_total{reason="quota"}[15m])) > 0
        labels: {severity: warning}
        annotations: {summary: "A full quota refuses writes of account {{ $labels.account }}. See `keepstone usage`."}
      - alert: KeepstoneEventsDropped
        expr: sum(increase(keepstone_event_drops_total[1h])) > 0
        labels: {severity: warning}
        annotations: {summary: "The full queue of a webhook has dropped events. See `keepstone webhook list`."}
      - alert: KeepstoneAccessLogLinesDropped
        expr: increase(keepstone_access_log_lines_dropped_total[1h]) > 0
        labels: {severity: warning}
        annotations: {summary: "The node at {{ $labels.instance }} has dropped lines of access logs. `keepstone status` says why."}
      - alert: KeepstoneServerErrors
        expr: sum(rate(keepstone_s3_requests_total{status=~"5.."}[5m])) / sum(rate(keepstone_s3_requests_total[5m])) > 0.01
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "More than 1% of the S3 requests end with a server error."}
      - alert: KeepstoneRot
        expr: increase(keepstone_scrub_damaged_shards_total[1d]) > 0
        labels: {severity: warning}
        annotations: {summary: "The scrub of {{ $labels.instance }} has found rot, which is repaired. Replace the drive if it recurs."}
      - alert: KeepstoneClocksDisagree
        expr: max(keepstone_cluster_clocks_disagree) == 1
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "The clocks disagree, so nothing expires. Set them right."}
