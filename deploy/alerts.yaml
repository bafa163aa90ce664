# Alerting rules for Prometheus. List this file under rule_files. deploy/manual/reference/metrics.md explains how to
# handle each alert. The thresholds assume that files must arrive within an hour; adjust them as needed.
groups:
  - name: bucket-relay
    rules:
      - alert: RelayNodeDown
        expr: up == 0 and on (job, instance) last_over_time(relay_build_info[7d])
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: The node at {{ $labels.instance }} is unreachable.
          manual: deploy/manual/reference/metrics.md#relaynodedown

      - alert: RelayStuck
        expr: relay_status{kind=~"outbox|inbox", status="stuck"} == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: The {{ $labels.kind }} {{ $labels.name }} at {{ $labels.instance }} is stuck and needs an operator.
          manual: deploy/manual/reference/metrics.md#relaystuck

      # These two cover the rest of the list of problems. Every member lists those of the network, and the aggregation
      # gives one alert for each.
      - alert: RelayCritical
        expr: relay_problems{severity="critical", kind="node"} or max by (job, kind, code) (relay_problems{severity="critical", kind=~"member|network|cluster|fleet"})
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: The {{ $labels.kind }} {{ $labels.instance }} has the problem {{ $labels.code }} and needs an operator.
          manual: deploy/manual/reference/metrics.md#relaycritical

      - alert: RelayWarning
        expr: relay_problems{severity="warning", kind=~"node|outbox|inbox"} or max by (job, kind, code) (relay_problems{severity="warning", kind=~"member|network|cluster|fleet"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The {{ $labels.kind }} {{ $labels.instance }} has the warning {{ $labels.code }}.
          manual: deploy/manual/reference/metrics.md#relaywarning

      - alert: RelayFilesLate
        expr: relay_queue_late_seconds > 900
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: A file of outbox {{ $labels.outbox }} at {{ $labels.instance }} has waited for {{ $value | humanizeDuration }} in queue {{ $labels.queue }}.
          manual: deploy/manual/reference/metrics.md#relayfileslate

      - alert: RelayNewDeadLetters
        expr: increase(relay_outbox_set_aside_files_total[15m]) > 0 or delta(relay_inbox_dead_files[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: Files of {{ $labels.outbox }}{{ $labels.inbox }} at {{ $labels.instance }} became dead letters.
          manual: deploy/manual/reference/metrics.md#relaynewdeadletters

      # This alert does not cover an inbox that is read only once a day. Add a rule like this for such an inbox:
      # time() - relay_inbox_oldest_timestamp_seconds{inbox="NAME"} > 90000
      - alert: RelayInboxNotRead
        expr: relay_status{kind="inbox", status="waiting"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Inbox {{ $labels.name }} at {{ $labels.instance }} is waiting, usually for its consumer. Run `bucket-relay spools` there.
          manual: deploy/manual/reference/metrics.md#relayinboxnotread

      # The state of the worker is no label, because each change of a label would restart the five minutes.
      - alert: RelayWorkerLate
        expr: (relay_inbox_unfinished_oldest_seconds > 900 and relay_inbox_unfinished_urgent == 1) or max by (job, site, inbox) (relay_site_unfinished_oldest_seconds > 900 and relay_site_unfinished_urgent == 1 unless on (job, site) relay_site_silent == 1)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A file has waited for {{ $value | humanizeDuration }} in inbox {{ $labels.inbox }} at {{ $labels.instance }}{{ $labels.site }}{{- with printf "relay_inbox_worker_state{job=%[1]q, inbox=%[2]q, instance=%[3]q} or relay_site_worker_state{job=%[1]q, inbox=%[2]q, site=%[4]q}" $labels.job $labels.inbox $labels.instance $labels.site | query }}, whose consumer is {{ . | first | label "state" }}{{- end }}.
          manual: deploy/manual/reference/metrics.md#relayworkerlate

      # A failed file is a dead letter of an inbox, which has its own alerts.
      - alert: RelayFilesNotProcessed
        expr: (relay_queue_retained_oldest_seconds > 3600 unless relay_queue_retained_failed_files > 0) or max by (job, site) (relay_site_retained_oldest_seconds > 3600 unless relay_site_retained_failed_files > 0)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A delivered file of {{ $labels.outbox }}{{ $labels.site }} has not been processed for {{ $value | humanizeDuration }}.
          manual: deploy/manual/reference/metrics.md#relayfilesnotprocessed

      - alert: RelayNothingArrived
        expr: time() - relay_inbox_last_file_timestamp_seconds > 86400
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: No file has arrived in inbox {{ $labels.inbox }} at {{ $labels.instance }} for {{ $value | humanizeDuration }}.
          manual: deploy/manual/reference/metrics.md#relaynothingarrived

      - alert: RelayDiskLow
        expr: relay_disk_free_bytes / relay_disk_size_bytes < 0.05
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The disk of {{ $labels.kind }} {{ $labels.name }} at {{ $labels.instance }} has {{ $value | humanizePercentage }} free space.
          manual: deploy/manual/reference/metrics.md#relaydisklow

      - alert: RelayNoLeader
        expr: relay_network_has_leader == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: The node at {{ $labels.instance }} has no leader.
          manual: deploy/manual/reference/metrics.md#relaynoleader

      - alert: RelayReloadFailed
        expr: relay_config_last_reload_successful == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The node at {{ $labels.instance }} failed to reload and still uses its previous configuration.
          manual: deploy/manual/reference/metrics.md#relayreloadfailed

      - alert: RelayCertificateEnds
        expr: relay_https_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The HTTPS certificate at {{ $labels.instance }} expires in {{ $value | humanizeDuration }}.
          manual: deploy/manual/reference/metrics.md#relaycertificateends

      # Every member exports all sites. The aggregation gives one alert for each site.
      # For sites that are off at night, set silent_after on the members. It also applies to RelayFilesLate.
      - alert: RelaySiteSilent
        expr: min by (job, site) (relay_site_silent) == 1 unless on (job, site) relay_site_silence_allowed
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The site {{ $labels.site }} has no contact with the network.
          manual: deploy/manual/reference/metrics.md#relaysitesilent

      - alert: RelaySiteStuck
        expr: max by (job, site) (relay_site_status{status="stuck"}) == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: The site {{ $labels.site }} is stuck and needs an operator.
          manual: deploy/manual/reference/metrics.md#relaysitestuck

      # RelayWarning and RelayCritical report the invitation of workers, once for all of them.
      - alert: RelaySiteTokenExpires
        expr: max by (job, site) (relay_site_token_expiry_timestamp_seconds) - time() < 14 * 86400 unless on (job, site) relay_site_invitation_info
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The token of site {{ $labels.site }} has expired or expires within 14 days.
          manual: deploy/manual/reference/metrics.md#relaysitetokenexpires

      # Every member with the setting expect exports these. The aggregation gives one alert for each entry.
      - alert: RelayFileMissing
        expr: max by (job, expect) (relay_expect_missing_senders) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The expected file of {{ $labels.expect }} is overdue from {{ $value }} of its senders.
          manual: deploy/manual/reference/metrics.md#relayfilemissing

      - alert: RelayExpectUnknown
        expr: min by (job, expect) (relay_expect_unknown) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: No member can tell whether the expected files of {{ $labels.expect }} have arrived.
          manual: deploy/manual/reference/metrics.md#relayexpectunknown
