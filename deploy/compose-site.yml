# The site of the container demo. Its network has no route to the members, and they have
# none to it. docker-compose.yml gives it a token with --token-file.
name: truck
data_dir: /data
http: :10088
http_names: [truck]
insecure: true                             # only the truck's own services reach this API

network:
  servers: [https://n1:10088, https://n2:10088]
  tunnel: true
  proxy: http://proxy:3128
  heartbeat: 5s                            # the default of 1m suits a metered link

uploaders:
  - { name: gateway, spool: /srv/gateway/out, nexthop: [ { match: '', cluster: visualize } ] }
collectors:
  - { cluster: truck, spool: /srv/truck/in }
