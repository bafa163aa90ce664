# Tests of the dashboard's row for jobs, and of the manual's query for an autoscaler. .ci/alerts runs them with promtool.
# TestQueriesForJobsAreTested keeps the queries equal to their originals.
tests:
  - name: two members send, and both export two sites
    interval: 1m
    input_series:
      - { series: 'relay_cluster_unfinished_jobs{instance="n1", outbox="o", cluster="work"}', values: 30x10 }
      - { series: 'relay_cluster_unfinished_jobs{instance="n2", outbox="o", cluster="work"}', values: 7x10 }
      - { series: 'relay_cluster_unfinished_jobs{instance="n1", outbox="o", cluster="idle"}', values: 0x10 }
      - { series: 'relay_site_unfinished_jobs{instance="n1", site="van", cluster="work"}', values: 200x10 }
      - { series: 'relay_site_unfinished_jobs{instance="n1", site="shop", cluster="work"}', values: 53x10 }
      - { series: 'relay_site_unfinished_jobs{instance="n2", site="van", cluster="work"}', values: 200x10 }
      - { series: 'relay_site_unfinished_jobs{instance="n2", site="shop", cluster="work"}', values: 53x10 }
      - { series: 'relay_cluster_failed_jobs{instance="n1", outbox="o", cluster="work"}', values: 1x10 }
      - { series: 'relay_cluster_failed_jobs{instance="n2", outbox="o", cluster="work"}', values: 0x10 }
      - { series: 'relay_cluster_failed_jobs{instance="n1", outbox="o", cluster="idle"}', values: 0x10 }
      - { series: 'relay_site_failed_jobs{instance="n1", site="van", cluster="work"}', values: 2x10 }
      - { series: 'relay_site_failed_jobs{instance="n1", site="shop", cluster="work"}', values: 4x10 }
      - { series: 'relay_site_failed_jobs{instance="n2", site="van", cluster="work"}', values: 2x10 }
      - { series: 'relay_site_failed_jobs{instance="n2", site="shop", cluster="work"}', values: 4x10 }
      - { series: 'relay_cluster_job_outcomes_total{instance="n1", outbox="o", cluster="work", outcome="processed"}', values: 0+60x10 }
      - { series: 'relay_cluster_job_outcomes_total{instance="n2", outbox="o", cluster="work", outcome="processed"}', values: 0+60x10 }
      - { series: 'relay_cluster_job_outcomes_total{instance="n1", outbox="o", cluster="work", outcome="failed"}', values: 0+30x10 }
      - { series: 'relay_cluster_job_outcomes_total{instance="n1", outbox="o", cluster="idle", outcome="processed"}', values: 0x10 }
      - { series: 'relay_cluster_job_outcomes_total{instance="n1", outbox="o", cluster="idle", outcome="failed"}', values: 0x10 }
      - { series: 'relay_cluster_job_seconds_bucket{instance="n1", outbox="o", cluster="work", le="5"}', values: 0x10 }
      - { series: 'relay_cluster_job_seconds_bucket{instance="n1", outbox="o", cluster="idle", le="5"}', values: 0x10 }
      - { series: 'relay_cluster_job_seconds_bucket{instance="n1", outbox="o", cluster="work", le="15"}', values: 0+60x10 }
      - { series: 'relay_cluster_job_seconds_bucket{instance="n1", outbox="o", cluster="idle", le="15"}', values: 0x10 }
      - { series: 'relay_cluster_job_seconds_bucket{instance="n1", outbox="o", cluster="work", le="+Inf"}', values: 0+60x10 }
      - { series: 'relay_cluster_job_seconds_bucket{instance="n1", outbox="o", cluster="idle", le="+Inf"}', values: 0x10 }
    promql_expr_test:
      - expr: 'sum by (cluster) (relay_cluster_unfinished_jobs{instance=~".*"} or max by (site, cluster) (relay_site_unfinished_jobs{instance=~".*"}))'
        eval_time: 10m
        exp_samples:
          - { labels: '{cluster="work"}', value: 290 }
          - { labels: '{cluster="idle"}', value: 0 }
      - expr: 'sum by (cluster) (rate(relay_cluster_job_outcomes_total{instance=~".*", outcome="processed"}[5m]))'
        eval_time: 10m
        exp_samples:
          - { labels: '{cluster="work"}', value: 2 }
          - { labels: '{cluster="idle"}', value: 0 }
      - expr: 'sum by (cluster) (rate(relay_cluster_job_outcomes_total{instance=~".*", outcome="failed"}[5m])) > 0'
        eval_time: 10m
        exp_samples:
          - { labels: '{cluster="work"}', value: 0.5 }
      - expr: 'histogram_quantile(0.5, sum by (cluster, le) (rate(relay_cluster_job_seconds_bucket{instance=~".*"}[5m]))) >= 0'
        eval_time: 10m
        exp_samples:
          - { labels: '{cluster="work"}', value: 10 }
      - expr: 'histogram_quantile(0.95, sum by (cluster, le) (rate(relay_cluster_job_seconds_bucket{instance=~".*"}[5m]))) >= 0'
        eval_time: 10m
        exp_samples:
          - { labels: '{cluster="work"}', value: 14.5 }
      - expr: 'sum by (cluster) (relay_cluster_failed_jobs{instance=~".*"} or max by (site, cluster) (relay_site_failed_jobs{instance=~".*"}))'
        eval_time: 10m
        exp_samples:
          - { labels: '{cluster="work"}', value: 7 }
          - { labels: '{cluster="idle"}', value: 0 }
      - expr: 'sum(relay_cluster_unfinished_jobs{cluster="work"} or max by (site) (relay_site_unfinished_jobs{cluster="work"}))'
        eval_time: 10m
        exp_samples:
          - { labels: '{}', value: 290 }
