# Configuration of this machine's node. 'bucket-relay init' and 'bucket-relay join' write it for
# you, and 'bucket-relay add' adds outboxes and inboxes. To write it yourself, uncomment the settings
# that you need. Then create the directories, open them for the service, and start it:
#
#   mkdir -p -m 0750 /srv/relay/out /srv/relay/in
#   bucket-relay add
#   bucket-relay check --config /etc/bucket-relay/relay.yaml
#   systemctl enable --now bucket-relay
#
# All settings: /usr/share/doc/bucket-relay/manual/reference/configuration.md
# More samples: /usr/share/doc/bucket-relay/

# The node's name. The default is the host name.
#name: n1

# An uploader sends the files in an outbox. The first rule that matches a file name selects the cluster.
#uploaders:
#  - spool: /srv/relay/out
#    nexthop:
#      - { match: '', cluster: consumer }

# A collector receives the files that are sent to its cluster and puts them in an inbox.
#collectors:
#  - { cluster: consumer, spool: /srv/relay/in }

# For a network of several nodes, use this setting on every node. The node and its inboxes then listen on
# every interface.
# Create the network key once with 'bucket-relay key new', and install the file on every node:
#   install -o bucket-relay -m 0600 network.key /etc/bucket-relay/
#network: { join: [n1:10090, n2:10090, n3:10090], bootstrap_expect: 3, key_file: /etc/bucket-relay/network.key }
