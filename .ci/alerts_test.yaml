# Tests of the alerts for sites. .ci/alerts runs them with promtool. Two members export each site.
rule_files: [../deploy/alerts.yaml]

tests:
  - name: a site is silent only if no member has contact
    interval: 1m
    input_series:
      - { series: 'relay_site_silent{job="relay", instance="n1", site="gone"}', values: 1x30 }
      - { series: 'relay_site_silent{job="relay", instance="n2", site="gone"}', values: 1x30 }
      - { series: 'relay_site_silent{job="relay", instance="n1", site="moved"}', values: 1x30 }
      - { series: 'relay_site_silent{job="relay", instance="n2", site="moved"}', values: 0x30 }
    alert_rule_test:
      - { eval_time: 14m, alertname: RelaySiteSilent, exp_alerts: [] }
      - eval_time: 16m
        alertname: RelaySiteSilent
        exp_alerts:
          - exp_labels: { job: relay, site: gone, severity: warning }
            exp_annotations:
              summary: The site gone has no contact with the network.
              manual: deploy/manual/reference/metrics.md#relaysitesilent

  - name: a site and its files cause no alert until silent_after has passed
    interval: 1m
    input_series:
      - { series: 'relay_site_silent{job="relay", instance="n1", site="shop"}', values: 1x90 }
      - { series: 'relay_site_silence_allowed{job="relay", instance="n1", site="shop"}', values: 1x60 stale }
      - { series: 'relay_queue_oldest_seconds{job="relay", instance="n1", outbox="out", queue="c@k1"}', values: 0+60x90 }
      - { series: 'relay_queue_late_seconds{job="relay", instance="n1", outbox="out", queue="c@k1"}', values: 0x60 3660+60x29 }
    alert_rule_test:
      - { eval_time: 60m, alertname: RelaySiteSilent, exp_alerts: [] }
      - { eval_time: 60m, alertname: RelayFilesLate, exp_alerts: [] }
      - eval_time: 80m
        alertname: RelaySiteSilent
        exp_alerts:
          - exp_labels: { job: relay, site: shop, severity: warning }
            exp_annotations:
              summary: The site shop has no contact with the network.
              manual: deploy/manual/reference/metrics.md#relaysitesilent
      - eval_time: 80m
        alertname: RelayFilesLate
        exp_alerts:
          - exp_labels: { job: relay, instance: n1, outbox: out, queue: c@k1, severity: critical }
            exp_annotations:
              summary: A file of outbox out at n1 has waited for 1h 20m 0s in queue c@k1.
              manual: deploy/manual/reference/metrics.md#relayfileslate

  - name: a stuck site causes one alert, and a waiting site none
    interval: 1m
    input_series:
      - { series: 'relay_site_status{job="relay", instance="n1", site="full", status="stuck"}', values: 1x30 }
      - { series: 'relay_site_status{job="relay", instance="n2", site="full", status="stuck"}', values: 1x30 }
      - { series: 'relay_site_status{job="relay", instance="n1", site="slow", status="waiting"}', values: 1x30 }
    alert_rule_test:
      - { eval_time: 4m, alertname: RelaySiteStuck, exp_alerts: [] }
      - eval_time: 6m
        alertname: RelaySiteStuck
        exp_alerts:
          - exp_labels: { job: relay, site: full, severity: critical }
            exp_annotations:
              summary: The site full is stuck and needs an operator.
              manual: deploy/manual/reference/metrics.md#relaysitestuck

  # The test's clock starts at 0. The tokens expire after 13 days (1123200) or a year (31536000).
  - name: a token expires soon unless a member has seen its renewal
    interval: 1m
    input_series:
      - { series: 'relay_site_token_expiry_timestamp_seconds{job="relay", instance="n1", site="old"}', values: 1123200x30 }
      - { series: 'relay_site_token_expiry_timestamp_seconds{job="relay", instance="n2", site="old"}', values: 1123200x30 }
      - { series: 'relay_site_token_expiry_timestamp_seconds{job="relay", instance="n1", site="renewed"}', values: 1123200x30 }
      - { series: 'relay_site_token_expiry_timestamp_seconds{job="relay", instance="n2", site="renewed"}', values: 31536000x30 }
    alert_rule_test:
      - eval_time: 6m
        alertname: RelaySiteTokenExpires
        exp_alerts:
          - exp_labels: { job: relay, site: old, severity: warning }
            exp_annotations:
              summary: The token of site old has expired or expires within 14 days.
              manual: deploy/manual/reference/metrics.md#relaysitetokenexpires

  - name: an invitation that expires causes one alert, whatever the number of its workers
    interval: 1m
    input_series:
      - { series: 'relay_site_token_expiry_timestamp_seconds{job="relay", instance="n1", site="farm-1"}', values: 1123200x30 }
      - { series: 'relay_site_token_expiry_timestamp_seconds{job="relay", instance="n1", site="farm-2"}', values: 1123200x30 }
      - { series: 'relay_site_invitation_info{job="relay", instance="n1", site="farm-1", invitation="farm"}', values: 1x30 }
      - { series: 'relay_site_invitation_info{job="relay", instance="n1", site="farm-2", invitation="farm"}', values: 1x30 }
      - { series: 'relay_problems{job="relay", instance="n1", severity="warning", kind="cluster", code="token-expiry"}', values: 1x30 }
      - { series: 'relay_problems{job="relay", instance="n2", severity="warning", kind="cluster", code="token-expiry"}', values: 1x30 }
    alert_rule_test:
      - { eval_time: 6m, alertname: RelaySiteTokenExpires, exp_alerts: [] }
      - eval_time: 6m
        alertname: RelayWarning
        exp_alerts:
          - exp_labels: { job: relay, kind: cluster, code: token-expiry, severity: warning }
            exp_annotations:
              summary: The cluster  has the warning token-expiry.
              manual: deploy/manual/reference/metrics.md#relaywarning

  - name: late senders cause one alert, and one member that cannot tell causes none
    interval: 1m
    input_series:
      - { series: 'relay_expect_missing_senders{job="relay", instance="n1", expect="sales"}', values: 2x30 }
      - { series: 'relay_expect_missing_senders{job="relay", instance="n2", expect="sales"}', values: 0x30 }
      - { series: 'relay_expect_missing_senders{job="relay", instance="n1", expect="stock"}', values: 0x30 }
      - { series: 'relay_expect_unknown{job="relay", instance="n1", expect="sales"}', values: 0x30 }
      - { series: 'relay_expect_unknown{job="relay", instance="n2", expect="sales"}', values: 1x30 }
      - { series: 'relay_expect_unknown{job="relay", instance="n1", expect="stock"}', values: 1x30 }
    alert_rule_test:
      - eval_time: 2m
        alertname: RelayFileMissing
        exp_alerts:
          - exp_labels: { job: relay, expect: sales, severity: critical }
            exp_annotations:
              summary: The expected file of sales is overdue from 2 of its senders.
              manual: deploy/manual/reference/metrics.md#relayfilemissing
      - eval_time: 16m
        alertname: RelayExpectUnknown
        exp_alerts:
          - exp_labels: { job: relay, expect: stock, severity: warning }
            exp_annotations:
              summary: No member can tell whether the expected files of stock have arrived.
              manual: deploy/manual/reference/metrics.md#relayexpectunknown

  - name: a stopped consumer causes an alert, and a dead letter no second one
    interval: 1m
    input_series:
      - { series: 'relay_site_retained_oldest_seconds{job="relay", instance="n1", site="stopped"}', values: 7200x30 }
      - { series: 'relay_site_retained_oldest_seconds{job="relay", instance="n2", site="stopped"}', values: 7200x30 }
      - { series: 'relay_site_retained_oldest_seconds{job="relay", instance="n1", site="failed"}', values: 7200x30 }
      - { series: 'relay_site_retained_failed_files{job="relay", instance="n1", site="failed"}', values: 1x30 }
      - { series: 'relay_queue_retained_oldest_seconds{job="relay", instance="n1", outbox="out", queue="c@k1"}', values: 7200x30 }
      - { series: 'relay_queue_retained_failed_files{job="relay", instance="n1", outbox="out", queue="c@k1"}', values: 1x30 }
    alert_rule_test:
      - eval_time: 6m
        alertname: RelayFilesNotProcessed
        exp_alerts:
          - exp_labels: { job: relay, site: stopped, severity: warning }
            exp_annotations:
              summary: A delivered file of stopped has not been processed for 2h 0m 0s.
              manual: deploy/manual/reference/metrics.md#relayfilesnotprocessed

  - name: a late worker causes an alert, unless it is scheduled or its site is silent
    interval: 1m
    input_series:
      - { series: 'relay_inbox_unfinished_oldest_seconds{job="relay", instance="n1", inbox="nightly"}', values: 7200x30 }
      - { series: 'relay_inbox_unfinished_urgent{job="relay", instance="n1", inbox="nightly"}', values: 0x30 }
      - { series: 'relay_inbox_worker_state{job="relay", instance="n1", inbox="nightly", state="stopped"}', values: 1x30 }
      - { series: 'relay_inbox_unfinished_oldest_seconds{job="relay", instance="n1", inbox="slow"}', values: 7200x30 }
      - { series: 'relay_inbox_unfinished_urgent{job="relay", instance="n1", inbox="slow"}', values: 1x30 }
      - { series: 'relay_inbox_worker_state{job="relay", instance="n1", inbox="slow", state="behind"}', values: 1x30 }
      - { series: 'relay_inbox_unfinished_oldest_seconds{job="relay", instance="n1", inbox="burst"}', values: 600x30 }
      - { series: 'relay_inbox_unfinished_urgent{job="relay", instance="n1", inbox="burst"}', values: 1x30 }
      - { series: 'relay_inbox_worker_state{job="relay", instance="n1", inbox="burst", state="behind"}', values: 1x30 }
      - { series: 'relay_site_unfinished_oldest_seconds{job="relay", instance="n1", site="van", inbox="in"}', values: 7200x30 }
      - { series: 'relay_site_unfinished_urgent{job="relay", instance="n1", site="van", inbox="in"}', values: 1x30 }
      - { series: 'relay_site_worker_state{job="relay", instance="n1", site="van", inbox="in", state="stopped"}', values: 1x30 }
      - { series: 'relay_site_unfinished_oldest_seconds{job="relay", instance="n1", site="off", inbox="in"}', values: 7200x30 }
      - { series: 'relay_site_unfinished_urgent{job="relay", instance="n1", site="off", inbox="in"}', values: 1x30 }
      - { series: 'relay_site_worker_state{job="relay", instance="n1", site="off", inbox="in", state="behind"}', values: 1x30 }
      - { series: 'relay_site_silent{job="relay", instance="n1", site="off"}', values: 1x30 }
    alert_rule_test:
      - eval_time: 6m
        alertname: RelayWorkerLate
        exp_alerts:
          - exp_labels: { job: relay, instance: n1, inbox: slow, severity: warning }
            exp_annotations:
              summary: A file has waited for 2h 0m 0s in inbox slow at n1, whose consumer is behind.
              manual: deploy/manual/reference/metrics.md#relayworkerlate
          - exp_labels: { job: relay, site: van, inbox: in, severity: warning }
            exp_annotations:
              summary: A file has waited for 2h 0m 0s in inbox in at van, whose consumer is stopped.
              manual: deploy/manual/reference/metrics.md#relayworkerlate

  - name: a late worker causes an alert while its state alternates
    interval: 1m
    input_series:
      - { series: 'relay_inbox_unfinished_oldest_seconds{job="relay", instance="n1", inbox="slow"}', values: 7200x30 }
      - { series: 'relay_inbox_unfinished_urgent{job="relay", instance="n1", inbox="slow"}', values: 1x30 }
      - { series: 'relay_inbox_worker_state{job="relay", instance="n1", inbox="slow", state="behind"}', values: 1 1 stale _ 1 1 stale }
      - { series: 'relay_inbox_worker_state{job="relay", instance="n1", inbox="slow", state="failing"}', values: _ _ 1 1 stale _ 1 }
      - { series: 'relay_site_unfinished_oldest_seconds{job="relay", instance="n1", site="van", inbox="slow"}', values: 7200x30 }
      - { series: 'relay_site_unfinished_urgent{job="relay", instance="n1", site="van", inbox="slow"}', values: 1x30 }
      - { series: 'relay_site_worker_state{job="relay", instance="n1", site="van", inbox="slow", state="failing"}', values: 1 1 stale _ 1 1 stale }
      - { series: 'relay_site_worker_state{job="relay", instance="n1", site="van", inbox="slow", state="behind"}', values: _ _ 1 1 stale _ 1 }
    alert_rule_test:
      - eval_time: 6m
        alertname: RelayWorkerLate
        exp_alerts:
          - exp_labels: { job: relay, instance: n1, inbox: slow, severity: warning }
            exp_annotations:
              summary: A file has waited for 2h 0m 0s in inbox slow at n1, whose consumer is failing.
              manual: deploy/manual/reference/metrics.md#relayworkerlate
          - exp_labels: { job: relay, site: van, inbox: slow, severity: warning }
            exp_annotations:
              summary: A file has waited for 2h 0m 0s in inbox slow at van, whose consumer is behind.
              manual: deploy/manual/reference/metrics.md#relayworkerlate
