# The contents of the packages. Relative paths refer to the directory that `build` prepares.
name: bucket-relay
arch: ${PACKAGE_ARCH}
platform: linux
version: ${PACKAGE_VERSION}
version_schema: none
section: net
priority: optional
maintainer: Bucket-Relay <https://github.com/bucket-relay/bucket-relay>
description: |
  Moves files between machines, and processes them on a pool of workers.
  A service puts a file into an outbox directory. Bucket-Relay sends it over HTTP
  and publishes it in an inbox directory, where the next service takes it.
homepage: https://github.com/bucket-relay/bucket-relay
license: MIT

contents:
  - { src: bucket-relay, dst: /usr/bin/bucket-relay, file_info: { mode: 0755 } }
  - { src: bucket-relay.service, dst: /usr/lib/systemd/system/bucket-relay.service }
  - { src: bucket-relay-each@.service, dst: /usr/lib/systemd/system/bucket-relay-each@.service }
  - { src: bucket-relay-fetch@.service, dst: /usr/lib/systemd/system/bucket-relay-fetch@.service }
  - { src: bucket-relay-work@.service, dst: /usr/lib/systemd/system/bucket-relay-work@.service }
  - { src: bucket-relay-prepare.service, dst: /usr/lib/systemd/system/bucket-relay-prepare.service }
  - { src: bucket-relay-rebind.service, dst: /usr/lib/systemd/system/bucket-relay-rebind.service }
  - { src: sysusers.conf, dst: /usr/lib/sysusers.d/bucket-relay.conf }
  - { dst: /etc/bucket-relay, type: dir }
  - { dst: /etc/bucket-relay/each, type: dir, file_info: { mode: 0700 } }
  - { dst: /etc/bucket-relay/fetch, type: dir, file_info: { mode: 0700 } }
  - { dst: /etc/bucket-relay/work, type: dir, file_info: { mode: 0700 } }
  # init, join and add rewrite the configuration. dpkg would ask about such a conffile whenever the sample changes,
  # so postinstall.sh copies the sample instead. rpm never asks, and would rename a file that the package gives up.
  - { src: relay.yaml, dst: /usr/share/bucket-relay/relay.yaml, packager: deb }
  - { src: relay.yaml, dst: /etc/bucket-relay/relay.yaml, type: config|noreplace, packager: rpm }
  - { src: bucket-relay.1, dst: /usr/share/man/man1/bucket-relay.1 }
  - { src: completion.bash, dst: /usr/share/bash-completion/completions/bucket-relay }
  - { src: completion.fish, dst: /usr/share/fish/vendor_completions.d/bucket-relay.fish }
  - { src: completion.zsh, dst: /usr/share/zsh/vendor-completions/_bucket-relay, packager: deb }
  - { src: completion.zsh, dst: /usr/share/zsh/site-functions/_bucket-relay, packager: rpm }
  - { src: doc/, dst: /usr/share/doc/bucket-relay, type: tree }

scripts:
  postinstall: postinstall.sh
  preremove: preremove.sh
  postremove: postremove.sh

overrides:
  deb: { depends: [passwd] }
  rpm: { depends: [/usr/sbin/useradd] }
