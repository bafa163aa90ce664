# Tests of the dashboard's row for jobs, and of the manual's query for an autoscaler. .ci/alerts runs them with promtool.
# TestQueriesForJobsAreTested keeps the queries equal to their originals.
tests:
  - name: two members send, and both export two sites, of which one is silent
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
      - { series: 'relay_cluster_available_jobs{instance="n1", sender="n1", cluster="work"}', values: 30x10 }
      - { series: 'relay_cluster_available_jobs{instance="n2", sender="n2", cluster="work"}', values: 7x10 }
      - { series: 'relay_cluster_available_jobs{instance="n1", sender="n1", cluster="other"}', values: 500x10 }
      - { series: 'relay_cluster_available_jobs{instance="n1", sender="van", cluster="work"}', values: 0x10 }
      - { series: 'relay_cluster_available_jobs{instance="n2", sender="van", cluster="work"}', values: 0x10 }
      - { series: 'relay_cluster_available_jobs{instance="n1", sender="shop", cluster="work"}', values: 53x10 }
      - { series: 'relay_cluster_available_jobs{instance="n2", sender="shop", cluster="work"}', values: 53x10 }
    promql_expr_test: &queries
      - expr: 'sum by (cluster) (label_replace(relay_cluster_unfinished_jobs{instance=~".*"} or max by (site, cluster, exported_cluster) (relay_site_unfinished_jobs{instance=~".*"}), "cluster", "$1", "exported_cluster", "(.+)"))'
        eval_time: 10m
        exp_samples:
          - { labels: '{cluster="work"}', value: 290 }
          - { labels: '{cluster="idle"}', value: 0 }
      - expr: 'sum by (cluster) (label_replace(max by (sender, cluster, exported_cluster) (relay_cluster_available_jobs{instance=~".*"}), "cluster", "$1", "exported_cluster", "(.+)"))'
        eval_time: 10m
        exp_samples:
          - { labels: '{cluster="work"}', value: 90 }
          - { labels: '{cluster="other"}', value: 500 }
      - expr: 'sum by (cluster) (label_replace(rate(relay_cluster_job_outcomes_total{instance=~".*", outcome="processed"}[5m]), "cluster", "$1", "exported_cluster", "(.+)"))'
        eval_time: 10m
        exp_samples:
          - { labels: '{cluster="work"}', value: 2 }
          - { labels: '{cluster="idle"}', value: 0 }
      - expr: 'sum by (cluster) (label_replace(rate(relay_cluster_job_outcomes_total{instance=~".*", outcome="failed"}[5m]), "cluster", "$1", "exported_cluster", "(.+)")) > 0'
        eval_time: 10m
        exp_samples:
          - { labels: '{cluster="work"}', value: 0.5 }
      - expr: 'histogram_quantile(0.5, sum by (cluster, le) (label_replace(rate(relay_cluster_job_seconds_bucket{instance=~".*"}[5m]), "cluster", "$1", "exported_cluster", "(.+)"))) >= 0'
        eval_time: 10m
        exp_samples:
          - { labels: '{cluster="work"}', value: 10 }
      - expr: 'histogram_quantile(0.95, sum by (cluster, le) (label_replace(rate(relay_cluster_job_seconds_bucket{instance=~".*"}[5m]), "cluster", "$1", "exported_cluster", "(.+)"))) >= 0'
        eval_time: 10m
        exp_samples:
          - { labels: '{cluster="work"}', value: 14.5 }
      - expr: 'sum by (cluster) (label_replace(relay_cluster_failed_jobs{instance=~".*"} or max by (site, cluster, exported_cluster) (relay_site_failed_jobs{instance=~".*"}), "cluster", "$1", "exported_cluster", "(.+)"))'
        eval_time: 10m
        exp_samples:
          - { labels: '{cluster="work"}', value: 7 }
          - { labels: '{cluster="idle"}', value: 0 }
      - expr: 'sum(max by (sender) (relay_cluster_available_jobs{cluster="work", exported_cluster=""} or relay_cluster_available_jobs{exported_cluster="work"}))'
        eval_time: 10m
        exp_samples:
          - { labels: '{}', value: 90 }

  # The scraper's name for its Kubernetes cluster equals that of a pool, and must not select the other pools.
  - name: the scraper sets its own label cluster, and so renames ours
    interval: 1m
    input_series:
      - { series: 'relay_cluster_unfinished_jobs{instance="n1", outbox="o", cluster="work", exported_cluster="work"}', values: 30x10 }
      - { series: 'relay_cluster_unfinished_jobs{instance="n2", outbox="o", cluster="work", exported_cluster="work"}', values: 7x10 }
      - { series: 'relay_cluster_unfinished_jobs{instance="n1", outbox="o", cluster="work", exported_cluster="idle"}', values: 0x10 }
      - { series: 'relay_site_unfinished_jobs{instance="n1", site="van", cluster="work", exported_cluster="work"}', values: 200x10 }
      - { series: 'relay_site_unfinished_jobs{instance="n1", site="shop", cluster="work", exported_cluster="work"}', values: 53x10 }
      - { series: 'relay_site_unfinished_jobs{instance="n2", site="van", cluster="work", exported_cluster="work"}', values: 200x10 }
      - { series: 'relay_site_unfinished_jobs{instance="n2", site="shop", cluster="work", exported_cluster="work"}', values: 53x10 }
      - { series: 'relay_cluster_failed_jobs{instance="n1", outbox="o", cluster="work", exported_cluster="work"}', values: 1x10 }
      - { series: 'relay_cluster_failed_jobs{instance="n2", outbox="o", cluster="work", exported_cluster="work"}', values: 0x10 }
      - { series: 'relay_cluster_failed_jobs{instance="n1", outbox="o", cluster="work", exported_cluster="idle"}', values: 0x10 }
      - { series: 'relay_site_failed_jobs{instance="n1", site="van", cluster="work", exported_cluster="work"}', values: 2x10 }
      - { series: 'relay_site_failed_jobs{instance="n1", site="shop", cluster="work", exported_cluster="work"}', values: 4x10 }
      - { series: 'relay_site_failed_jobs{instance="n2", site="van", cluster="work", exported_cluster="work"}', values: 2x10 }
      - { series: 'relay_site_failed_jobs{instance="n2", site="shop", cluster="work", exported_cluster="work"}', values: 4x10 }
      - { series: 'relay_cluster_job_outcomes_total{instance="n1", outbox="o", cluster="work", exported_cluster="work", outcome="processed"}', values: 0+60x10 }
      - { series: 'relay_cluster_job_outcomes_total{instance="n2", outbox="o", cluster="work", exported_cluster="work", outcome="processed"}', values: 0+60x10 }
      - { series: 'relay_cluster_job_outcomes_total{instance="n1", outbox="o", cluster="work", exported_cluster="work", outcome="failed"}', values: 0+30x10 }
      - { series: 'relay_cluster_job_outcomes_total{instance="n1", outbox="o", cluster="work", exported_cluster="idle", outcome="processed"}', values: 0x10 }
      - { series: 'relay_cluster_job_outcomes_total{instance="n1", outbox="o", cluster="work", exported_cluster="idle", outcome="failed"}', values: 0x10 }
      - { series: 'relay_cluster_job_seconds_bucket{instance="n1", outbox="o", cluster="work", exported_cluster="work", le="5"}', values: 0x10 }
      - { series: 'relay_cluster_job_seconds_bucket{instance="n1", outbox="o", cluster="work", exported_cluster="idle", le="5"}', values: 0x10 }
      - { series: 'relay_cluster_job_seconds_bucket{instance="n1", outbox="o", cluster="work", exported_cluster="work", le="15"}', values: 0+60x10 }
      - { series: 'relay_cluster_job_seconds_bucket{instance="n1", outbox="o", cluster="work", exported_cluster="idle", le="15"}', values: 0x10 }
      - { series: 'relay_cluster_job_seconds_bucket{instance="n1", outbox="o", cluster="work", exported_cluster="work", le="+Inf"}', values: 0+60x10 }
      - { series: 'relay_cluster_job_seconds_bucket{instance="n1", outbox="o", cluster="work", exported_cluster="idle", le="+Inf"}', values: 0x10 }
      - { series: 'relay_cluster_available_jobs{instance="n1", sender="n1", cluster="work", exported_cluster="work"}', values: 30x10 }
      - { series: 'relay_cluster_available_jobs{instance="n2", sender="n2", cluster="work", exported_cluster="work"}', values: 7x10 }
      - { series: 'relay_cluster_available_jobs{instance="n1", sender="n1", cluster="work", exported_cluster="other"}', values: 500x10 }
      - { series: 'relay_cluster_available_jobs{instance="n1", sender="van", cluster="work", exported_cluster="work"}', values: 0x10 }
      - { series: 'relay_cluster_available_jobs{instance="n2", sender="van", cluster="work", exported_cluster="work"}', values: 0x10 }
      - { series: 'relay_cluster_available_jobs{instance="n1", sender="shop", cluster="work", exported_cluster="work"}', values: 53x10 }
      - { series: 'relay_cluster_available_jobs{instance="n2", sender="shop", cluster="work", exported_cluster="work"}', values: 53x10 }
    promql_expr_test: *queries
