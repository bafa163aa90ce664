openapi: 3.0.3
info:
  title: Bucket-Relay
  version: '1'
  license: { name: MIT }
  description: |
    What a node of Bucket-Relay says and takes over HTTP. Two servers are described here: a node's HTTP port, and the port of
    a collector, at which files are delivered (`/` and `/{name}`, which have a server of their own).

    Every path that has `GET` answers `HEAD`, too. Every refusal is a problem document (`Problem`), whose `code` is for
    programs. Fields may be added to answers at any time: pass over those that you do not know. Fields and parameters of
    requests that change something are checked, and unknown ones refused. Texts such as a state may get new values, too.

    `x-right` is what a token has to give where the network has a key: `none`, `follow` (any token), `read`, `collect`, `operate`
    (the scope `admin`), `deliver` (`send:CLUSTER`), `member` (other nodes alone) or `original` (addresses of `plain_from`).
servers:
  - url: '{scheme}://{host}:{port}'
    description: The HTTP port of a node
    variables:
      scheme: { default: http, enum: [http, https] }
      host: { default: 127.0.0.1 }
      port: { default: '10088' }
security:
  - {}
  - token: []
  - password: []
tags:
  - { name: node, description: A node and its files }
  - { name: network, description: What all nodes of a network share }
  - { name: tokens, description: Who may do what }
  - { name: original, description: 'For the programs of the original, which read JSON and send no User-Agent' }
  - { name: internal, description: Between nodes }
  - { name: files, description: The port of a collector }
paths:
  /healthz:
    get:
      operationId: getLiveness
      tags: [node]
      x-right: none
      summary: Does the process answer?
      responses:
        '200':
          description: It does
          content: { text/plain: { schema: { type: string } } }
        default: { $ref: '#/components/responses/Problem' }
  /readyz:
    get:
      operationId: getReadiness
      tags: [node]
      x-right: none
      summary: Does the node do its work?
      parameters:
        - { name: noleader, in: query, schema: { type: boolean }, description: Ask only whether files flow. They do without a leader }
      responses:
        '200':
          description: It does
          content: { text/plain: { schema: { type: string } } }
        '503':
          description: 'It does not, with the reason in words for who may read'
          content: { text/plain: { schema: { type: string } } }
        default: { $ref: '#/components/responses/Problem' }
  /metrics:
    get:
      operationId: getMetrics
      tags: [node]
      x-right: read
      summary: The metrics of Prometheus
      responses:
        '200':
          description: Metrics in the text format, or in another one that was asked for
          content: { text/plain: { schema: { type: string } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/openapi.yaml:
    get:
      operationId: getOpenAPI
      tags: [node]
      x-right: read
      summary: This file
      responses:
        '200':
          description: An OpenAPI document
          content: { application/yaml: { schema: { type: string } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/status:
    get:
      operationId: getStatus
      tags: [node]
      x-right: read
      summary: Who the node is, and whether it serves
      responses:
        '200':
          description: The node
          content: { application/json: { schema: { $ref: '#/components/schemas/Status' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/spools:
    get:
      operationId: listSpools
      tags: [node]
      x-right: read
      summary: Every outbox and inbox of the node, in the order of its configuration
      parameters:
        - { name: all, in: query, schema: { type: boolean }, description: 'Those of all nodes, too' }
      responses:
        '200':
          description: All of them
          content: { application/json: { schema: { $ref: '#/components/schemas/Spools' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/trace:
    get:
      operationId: traceFile
      tags: [network]
      x-right: read
      summary: What happened to a file, and where it is
      parameters:
        - { name: name, in: query, schema: { type: string }, description: 'Its name or id. Needed without `latest`' }
        - { name: latest, in: query, schema: { type: boolean }, description: What happened last to any files }
        - { name: local, in: query, schema: { type: boolean }, description: Ask no other node }
      responses:
        '200':
          description: 'Each step, and who was asked'
          content: { application/json: { schema: { $ref: '#/components/schemas/Trace' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/dead:
    get:
      operationId: listDeadFiles
      tags: [node]
      x-right: read
      summary: Files that were set aside, by outbox, the oldest first
      parameters:
        - { name: spool, in: query, schema: { type: string }, description: Name of the outbox or inbox }
        - { name: collector, in: query, schema: { type: string }, description: Id of the collector that refused them }
        - { name: cluster, in: query, schema: { type: string }, description: Its cluster }
        - { name: code, in: query, schema: { type: string }, description: Why they were set aside }
        - { name: name, in: query, schema: { type: string }, description: 'A pattern, such as *.json' }
        - { name: after, in: query, schema: { type: string }, description: The `next` of the page before }
        - { name: before, in: query, schema: { type: string, format: date-time }, description: Set aside before that time }
        - { name: limit, in: query, schema: { type: integer, minimum: 0, maximum: 10000, default: 10000 }, description: How many at most. With 0 they are only counted }
        - { $ref: '#/components/parameters/Node' }
      responses:
        '200':
          description: A page of them. `next` asks for the next one
          content: { application/json: { schema: { $ref: '#/components/schemas/DeadList' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/dead/retry:
    post:
      operationId: retryDeadFiles
      tags: [node]
      x-right: operate
      summary: Put all files that match back on their way
      parameters:
        - { $ref: '#/components/parameters/Node' }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/DeadFilter' } } }
      responses:
        '200':
          description: What became of them
          content: { application/json: { schema: { $ref: '#/components/schemas/DeadChanged' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/dead/remove:
    post:
      operationId: removeDeadFiles
      tags: [node]
      x-right: operate
      summary: Remove all files that match, for good
      parameters:
        - { $ref: '#/components/parameters/Node' }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/DeadFilter' } } }
      responses:
        '200':
          description: What became of them
          content: { application/json: { schema: { $ref: '#/components/schemas/DeadChanged' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/dead/{id}:
    delete:
      operationId: removeDeadFile
      tags: [node]
      x-right: operate
      summary: Remove a file that was set aside, for good
      parameters:
        - { name: id, in: path, required: true, schema: { type: string }, description: 'Its id, as the list has it' }
      responses:
        '204': { description: Done }
        default: { $ref: '#/components/responses/Problem' }
  /v1/dead/{id}/retry:
    post:
      operationId: retryDeadFile
      tags: [node]
      x-right: operate
      summary: Put a file that was set aside back on its way
      parameters:
        - { name: id, in: path, required: true, schema: { type: string }, description: 'Its id, as the list has it' }
      responses:
        '204': { description: Done }
        default: { $ref: '#/components/responses/Problem' }
  /v1/reload:
    post:
      operationId: reload
      tags: [node]
      x-right: operate
      summary: Have the node read its configuration again, and take over what can change while it runs
      responses:
        '200':
          description: What differs
          content: { application/json: { schema: { $ref: '#/components/schemas/Reloaded' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/pause:
    post:
      operationId: pause
      tags: [node]
      x-right: operate
      summary: Keep the files of an outbox, a queue or a collector in their queues. New ones are still taken into these
      parameters:
        - { $ref: '#/components/parameters/Node' }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/PauseChange' } } }
      responses:
        '200':
          description: It is paused, also after a restart
          content: { application/json: { schema: { $ref: '#/components/schemas/Pause' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/resume:
    post:
      operationId: resume
      tags: [node]
      x-right: operate
      summary: End a pause
      parameters:
        - { $ref: '#/components/parameters/Node' }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/PauseChange' } } }
      responses:
        '204': { description: It has ended }
        default: { $ref: '#/components/responses/Problem' }
  /v1/queues:
    get:
      operationId: listQueues
      tags: [node]
      x-right: read
      summary: What waits in each outbox of the node, and for whom
      parameters:
        - { $ref: '#/components/parameters/Node' }
      responses:
        '200':
          description: All queues
          content: { application/json: { schema: { $ref: '#/components/schemas/QueueList' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/queues/move:
    post:
      operationId: moveQueue
      tags: [node]
      x-right: operate
      summary: Give the files of a queue to another one, or back to the rules
      parameters:
        - { $ref: '#/components/parameters/Node' }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/QueueChange' } } }
      responses:
        '200':
          description: How many
          content: { application/json: { schema: { $ref: '#/components/schemas/QueueChanged' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/queues/drop:
    post:
      operationId: dropQueue
      tags: [node]
      x-right: operate
      summary: Remove the files of a queue, for good
      parameters:
        - { $ref: '#/components/parameters/Node' }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/QueueChange' } } }
      responses:
        '200':
          description: How many
          content: { application/json: { schema: { $ref: '#/components/schemas/QueueChanged' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/clusters:
    get:
      operationId: listClusters
      tags: [network]
      x-right: follow
      summary: The table that says who collects for which cluster
      parameters:
        - { name: index, in: query, schema: { type: integer, format: int64, minimum: 0 }, description: Wait for a table above this index }
        - { name: wait, in: query, schema: { type: string, example: 60s }, description: 'For how long at most, up to 5m' }
        - { name: consistent, in: query, schema: { type: boolean }, description: Have every change that was acknowledged before }
      responses:
        '200':
          description: 'The table, as far as a token may see it'
          headers: { Relay-Index: { $ref: '#/components/headers/Relay-Index' } }
          content: { application/json: { schema: { $ref: '#/components/schemas/Clusters' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/clusters/{name}:
    get:
      operationId: getCluster
      tags: [network]
      x-right: follow
      summary: One cluster
      parameters:
        - { name: name, in: path, required: true, schema: { type: string }, description: The cluster }
      responses:
        '200':
          description: The cluster
          headers: { Relay-Index: { $ref: '#/components/headers/Relay-Index' } }
          content: { application/json: { schema: { $ref: '#/components/schemas/Cluster' } } }
        default: { $ref: '#/components/responses/Problem' }
    put:
      operationId: putCluster
      tags: [network]
      x-right: operate
      summary: Make or change a cluster
      parameters:
        - { name: name, in: path, required: true, schema: { type: string }, description: The cluster }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/ClusterChange' } } }
      responses:
        '204': { $ref: '#/components/responses/Changed' }
        default: { $ref: '#/components/responses/Problem' }
    delete:
      operationId: deleteCluster
      tags: [network]
      x-right: operate
      summary: Remove a cluster that has no collectors
      parameters:
        - { name: name, in: path, required: true, schema: { type: string }, description: The cluster }
      responses:
        '204': { $ref: '#/components/responses/Changed' }
        default: { $ref: '#/components/responses/Problem' }
  /v1/clusters/{name}/collectors/{id}:
    put:
      operationId: putCollector
      tags: [network]
      x-right: collect
      summary: Register a collector. Where no member runs it this is its heartbeat, too
      parameters:
        - { name: name, in: path, required: true, schema: { type: string }, description: The cluster }
        - { name: id, in: path, required: true, schema: { type: string }, description: The collector }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/CollectorChange' } } }
      responses:
        '200':
          description: Its id and port
          headers: { Relay-Index: { $ref: '#/components/headers/Relay-Index' } }
          content: { application/json: { schema: { $ref: '#/components/schemas/Registered' } } }
        default: { $ref: '#/components/responses/Problem' }
    delete:
      operationId: deleteCollector
      tags: [network]
      x-right: collect
      summary: Take a collector out of the table. What waits for it stays
      parameters:
        - { name: name, in: path, required: true, schema: { type: string }, description: The cluster }
        - { name: id, in: path, required: true, schema: { type: string }, description: The collector }
      responses:
        '204': { $ref: '#/components/responses/Changed' }
        default: { $ref: '#/components/responses/Problem' }
  /v1/clusters/{name}/collectors/{id}/drain:
    post:
      operationId: drainCollector
      tags: [network]
      x-right: operate
      summary: Give a collector nothing new
      parameters:
        - { name: name, in: path, required: true, schema: { type: string }, description: The cluster }
        - { name: id, in: path, required: true, schema: { type: string }, description: The collector }
        - { name: undo, in: query, schema: { type: boolean }, description: Give it files again }
      responses:
        '204': { $ref: '#/components/responses/Changed' }
        default: { $ref: '#/components/responses/Problem' }
  /v1/members:
    get:
      operationId: listMembers
      tags: [network]
      x-right: read
      summary: Who is in the network
      responses:
        '200':
          description: All nodes
          content: { application/json: { schema: { $ref: '#/components/schemas/Members' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/members/{node}:
    delete:
      operationId: removeMember
      tags: [network]
      x-right: operate
      summary: Remove a node that will not come back
      parameters:
        - { name: node, in: path, required: true, schema: { type: string }, description: Its name or id }
      responses:
        '204': { $ref: '#/components/responses/Changed' }
        default: { $ref: '#/components/responses/Problem' }
  /v1/health:
    get:
      operationId: getHealth
      tags: [network]
      x-right: read
      summary: How the network judges itself
      responses:
        '200':
          description: Its state and that of each node
          content: { application/json: { schema: { $ref: '#/components/schemas/Health' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/snapshot:
    get:
      operationId: saveSnapshot
      tags: [network]
      x-right: read
      summary: Copy the table and what else the nodes agree on
      responses:
        '200':
          description: The snapshot which is whole when the answer ends as HTTP wants it
          content: { application/octet-stream: { schema: { type: string, format: binary } } }
        default: { $ref: '#/components/responses/Problem' }
    put:
      operationId: restoreSnapshot
      tags: [network]
      x-right: operate
      summary: Replace the state of the network by a snapshot
      parameters:
        - { name: force, in: query, schema: { type: boolean }, description: Also by that of another network }
      requestBody:
        required: true
        content: { application/octet-stream: { schema: { type: string, format: binary } } }
      responses:
        '204': { $ref: '#/components/responses/Changed' }
        default: { $ref: '#/components/responses/Problem' }
  /v1/leader/transfer:
    post:
      operationId: transferLeadership
      tags: [network]
      x-right: operate
      summary: Hand the leadership to another node
      requestBody:
        required: false
        content: { application/json: { schema: { $ref: '#/components/schemas/Transfer' } } }
      responses:
        '204': { $ref: '#/components/responses/Changed' }
        default: { $ref: '#/components/responses/Problem' }
  /v1/leave:
    post:
      operationId: leaveNetwork
      tags: [network]
      x-right: operate
      summary: Take this node out of its network for good. It then stops
      responses:
        '204': { $ref: '#/components/responses/Changed' }
        default: { $ref: '#/components/responses/Problem' }
  /v1/ca:
    get:
      operationId: getAuthorities
      tags: [tokens]
      x-right: none
      summary: 'The certificates that vouch for the nodes of a network with a key'
      responses:
        '200':
          description: Certificates as PEM
          content: { application/x-pem-file: { schema: { type: string } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/tokens:
    get:
      operationId: listTokens
      tags: [tokens]
      x-right: operate
      summary: What the network knows of its tokens
      responses:
        '200':
          description: 'All of them, without their texts'
          content: { application/json: { schema: { $ref: '#/components/schemas/TokenList' } } }
        default: { $ref: '#/components/responses/Problem' }
    post:
      operationId: makeToken
      tags: [tokens]
      x-right: operate
      summary: Make a token
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/TokenRequest' } } }
      responses:
        '200':
          description: 'The token, with the text that its holder shows. Nobody can be asked for it again'
          content: { application/json: { schema: { $ref: '#/components/schemas/Token' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/tokens/{id}:
    delete:
      operationId: revokeToken
      tags: [tokens]
      x-right: operate
      summary: Have all nodes refuse a token
      parameters:
        - { name: id, in: path, required: true, schema: { type: string }, description: Its id }
      responses:
        '204': { $ref: '#/components/responses/Changed' }
        default: { $ref: '#/components/responses/Problem' }
  /v1/certificate:
    post:
      operationId: certifyNode
      tags: [internal]
      x-right: follow
      summary: Certify the key of a client node
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/CertificateRequest' } } }
      responses:
        '200':
          description: What it proves itself by
          content: { application/json: { schema: { $ref: '#/components/schemas/Credentials' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/internal/tokens:
    post:
      operationId: noteToken
      tags: [internal]
      x-right: member
      summary: Keep the record of a token that another node has made
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/Token' } } }
      responses:
        '204': { $ref: '#/components/responses/Changed' }
        default: { $ref: '#/components/responses/Problem' }
  /v1/internal/bootstrap-check:
    post:
      operationId: checkBootstrap
      tags: [internal]
      x-right: member
      summary: Would this node form a network?
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/Probe' } } }
      responses:
        '200':
          description: Whether it would
          content: { application/json: { schema: { $ref: '#/components/schemas/ProbeAnswer' } } }
        default: { $ref: '#/components/responses/Problem' }
  /register:
    get:
      operationId: registerOriginal
      tags: [original]
      x-right: original
      summary: Register a collector as the original does
      parameters:
        - { name: cluster, in: query, required: true, schema: { type: string }, description: The cluster }
        - { name: id, in: query, schema: { type: string }, description: Its id; none to be given one }
        - { name: address, in: query, schema: { type: string }, description: Where uploaders reach it; none for the address of the caller }
        - { name: port, in: query, schema: { type: integer }, description: Its port; none to be given one }
      responses:
        '200':
          description: Its id and port
          headers: { Relay-Index: { $ref: '#/components/headers/Relay-Index' } }
          content: { application/json: { schema: { $ref: '#/components/schemas/OriginalRegistered' } } }
        default: { $ref: '#/components/responses/Problem' }
  /remove:
    get:
      operationId: removeOriginal
      tags: [original]
      x-right: original
      summary: Remove a collector as the original does
      parameters:
        - { name: id, in: query, required: true, schema: { type: string }, description: Its id }
      responses:
        '200':
          description: It is removed
          headers: { Relay-Index: { $ref: '#/components/headers/Relay-Index' } }
          content: { application/json: { schema: { $ref: '#/components/schemas/OriginalRemoved' } } }
        default: { $ref: '#/components/responses/Problem' }
  /clusters:
    get:
      operationId: listOriginalClusters
      tags: [original]
      x-right: follow
      summary: The table as the original has it
      responses:
        '200':
          description: Clusters with their collectors by id
          headers: { Relay-Index: { $ref: '#/components/headers/Relay-Index' } }
          content: { application/json: { schema: { $ref: '#/components/schemas/OriginalClusters' } } }
        default: { $ref: '#/components/responses/Problem' }
  /:
    servers:
      - url: '{scheme}://{host}:{port}'
        description: The port of a collector, as the table has it
        variables:
          scheme: { default: http, enum: [http, https] }
          host: { default: 127.0.0.1 }
          port: { default: '10100' }
    get:
      operationId: describeCollector
      tags: [files]
      x-right: deliver
      summary: Which collector this is
      parameters:
        - { $ref: '#/components/parameters/Relay-To' }
      responses:
        '200':
          description: One line
          content: { text/plain: { schema: { type: string } } }
        default: { $ref: '#/components/responses/Problem' }
    post:
      operationId: deliverBatch
      tags: [files]
      x-right: deliver
      summary: Deliver up to 1024 small files
      parameters:
        - { $ref: '#/components/parameters/Relay-Cluster' }
        - { $ref: '#/components/parameters/Relay-To' }
      requestBody:
        required: true
        content: { multipart/mixed: { schema: { type: string, format: binary } } }
      responses:
        '200':
          description: 'A line for each part, in their order: a `Receipt` with the field `status`, or a `Problem`. Parts without a line were not published'
          content: { application/x-ndjson: { schema: { type: string } } }
        default: { $ref: '#/components/responses/Problem' }
  /{name}:
    servers:
      - url: '{scheme}://{host}:{port}'
        description: The port of a collector, as the table has it
        variables:
          scheme: { default: http, enum: [http, https] }
          host: { default: 127.0.0.1 }
          port: { default: '10100' }
    put:
      operationId: deliverFile
      tags: [files]
      x-right: deliver
      summary: Deliver a file
      parameters:
        - { $ref: '#/components/parameters/Name' }
        - { $ref: '#/components/parameters/Idempotency-Key' }
        - { $ref: '#/components/parameters/Repr-Digest' }
        - { $ref: '#/components/parameters/Relay-Mtime' }
        - { $ref: '#/components/parameters/Relay-Cluster' }
        - { $ref: '#/components/parameters/Relay-Hops' }
        - { $ref: '#/components/parameters/Relay-Settled' }
        - { $ref: '#/components/parameters/Relay-Possible-Duplicate' }
        - { $ref: '#/components/parameters/Relay-To' }
        - { $ref: '#/components/parameters/Relay-Digest-Follows' }
        - { $ref: '#/components/parameters/Upload-Offset' }
        - { $ref: '#/components/parameters/Upload-Length' }
        - { $ref: '#/components/parameters/Upload-Complete' }
      requestBody:
        required: true
        content: { '*/*': { schema: { type: string, format: binary } } }
      responses:
        '201':
          description: It is in the inbox, on stable storage
          content: { application/json: { schema: { $ref: '#/components/schemas/Receipt' } } }
        '200':
          description: It was delivered before, and this is the receipt again
          content: { application/json: { schema: { $ref: '#/components/schemas/Receipt' } } }
        '204': { $ref: '#/components/responses/Partial' }
        default: { $ref: '#/components/responses/Problem' }
    patch:
      operationId: continueFile
      tags: [files]
      x-right: deliver
      summary: Deliver the rest of a file, or a further piece of it
      parameters:
        - { $ref: '#/components/parameters/Name' }
        - { $ref: '#/components/parameters/Idempotency-Key' }
        - { $ref: '#/components/parameters/Repr-Digest' }
        - { $ref: '#/components/parameters/Relay-Mtime' }
        - { $ref: '#/components/parameters/Relay-Cluster' }
        - { $ref: '#/components/parameters/Relay-Hops' }
        - { $ref: '#/components/parameters/Relay-Settled' }
        - { $ref: '#/components/parameters/Relay-Possible-Duplicate' }
        - { $ref: '#/components/parameters/Relay-To' }
        - { $ref: '#/components/parameters/Relay-Digest-Follows' }
        - { $ref: '#/components/parameters/Upload-Offset' }
        - { $ref: '#/components/parameters/Upload-Length' }
        - { $ref: '#/components/parameters/Upload-Complete' }
      requestBody:
        required: true
        content: { application/partial-upload: { schema: { type: string, format: binary } } }
      responses:
        '201':
          description: It is in the inbox, on stable storage
          content: { application/json: { schema: { $ref: '#/components/schemas/Receipt' } } }
        '200':
          description: It was delivered before, and this is the receipt again
          content: { application/json: { schema: { $ref: '#/components/schemas/Receipt' } } }
        '204': { $ref: '#/components/responses/Partial' }
        default: { $ref: '#/components/responses/Problem' }
    head:
      operationId: getProgress
      tags: [files]
      x-right: deliver
      summary: How much of a file is there?
      parameters:
        - { $ref: '#/components/parameters/Name' }
        - { $ref: '#/components/parameters/Idempotency-Key' }
        - { $ref: '#/components/parameters/Relay-Cluster' }
        - { $ref: '#/components/parameters/Relay-Settled' }
        - { $ref: '#/components/parameters/Relay-To' }
      responses:
        '200':
          description: It is published
          headers: { Upload-Complete: { $ref: '#/components/headers/Upload-Complete' } }
        '204': { $ref: '#/components/responses/Partial' }
        default: { $ref: '#/components/responses/Problem' }
components:
  securitySchemes:
    token: { type: http, scheme: bearer, description: The text of a token }
    password: { type: http, scheme: basic, description: 'Any name, and the text of a token as the password' }
  headers:
    Relay-Index:
      description: The index of the table that the answer shows, or from which on tables have the change. Nodes of older versions may not send it
      schema: { type: integer, format: int64 }
    Upload-Offset: { description: How many bytes are kept, schema: { type: integer, format: int64 } }
    Upload-Complete: { description: '`?1` when the file is published, `?0` otherwise', schema: { type: string, example: '?1' } }
    Upload-Length: { description: 'The size of the whole file, where it is known', schema: { type: integer, format: int64 } }
  parameters:
    Node: { name: node, in: query, schema: { type: string }, description: 'Name or id of the node that is meant, if not this one' }
    Name:
      { name: name, in: path, required: true, schema: { type: string }, description: 'The name that the file gets, at most 255 bytes (1,024 with directories), escaped as in any URL. A `/` is one only at collectors with `subdirectories: true`, whose answers have `Relay-Subdirectories: ?1`' }
    Idempotency-Key:
      name: Idempotency-Key
      in: header
      schema: { type: string, example: '"order-4711"' }
      description: 1 to 128 printable characters of ASCII, in quotes, that name this file for good. However often it is sent, it is published once. Each token has its own keys
    Repr-Digest:
      { name: Repr-Digest, in: header, schema: { type: string, example: 'sha-256=:LPJNul+wow4m6DsqxbninhsWHlwfp0JecwQzYpOLmCQ=:' }, description: The SHA-256 of the whole file. Other bytes are refused }
    Relay-Mtime: { name: Relay-Mtime, in: header, schema: { type: string, format: date-time }, description: When the file was last changed }
    Relay-Cluster: { name: Relay-Cluster, in: header, schema: { type: string }, description: The cluster that the file is for. A collector of another one refuses it }
    Relay-Hops: { name: Relay-Hops, in: header, schema: { type: string }, description: 'The ids of the nodes that the file has passed, separated by commas' }
    Relay-Settled: { name: Relay-Settled, in: header, schema: { type: string }, description: 'Up to where all files of an outbox are settled. For uploaders' }
    Relay-Possible-Duplicate: { name: Relay-Possible-Duplicate, in: header, schema: { type: string, example: '?1' }, description: 'Another collector may have published the file too. The collector records the flag with the file' }
    Relay-To: { name: Relay-To, in: header, schema: { type: string }, description: '`<network id>/<collector id>`. Any other collector refuses the request' }
    Relay-Digest-Follows: { name: Relay-Digest-Follows, in: header, schema: { type: string, example: '?1' }, description: '`Repr-Digest` comes as a trailer' }
    Upload-Offset: { name: Upload-Offset, in: header, schema: { type: integer, format: int64 }, description: Where in the file the body begins. With `PUT` 0 alone }
    Upload-Length: { name: Upload-Length, in: header, schema: { type: integer, format: int64 }, description: The size of the whole file }
    Upload-Complete: { name: Upload-Complete, in: header, schema: { type: string, example: '?1' }, description: '`?0` when more is to come' }
  responses:
    Problem:
      description: It is refused, or failed. The code says why
      headers:
        Retry-After: { description: After how many seconds to ask again, schema: { type: integer } }
      content: { application/problem+json: { schema: { $ref: '#/components/schemas/Problem' } } }
    Changed:
      description: Done
      headers: { Relay-Index: { $ref: '#/components/headers/Relay-Index' } }
    Partial:
      description: A part of the file is kept
      headers:
        Upload-Offset: { $ref: '#/components/headers/Upload-Offset' }
        Upload-Complete: { $ref: '#/components/headers/Upload-Complete' }
        Upload-Length: { $ref: '#/components/headers/Upload-Length' }
  schemas:
    Problem:
      description: A refusal, as of RFC 9457
      type: object
      required: [type, title, status, code]
      properties:
        type: { type: string }
        title: { type: string, description: The same for every problem of one code }
        status: { type: integer, description: That of the answer }
        code: { type: string, description: 'Stable, for programs' }
        detail: { type: string, description: 'This case, in words' }
        request_id: { type: string, description: Finds the cause in the log of the node }
        retry_after_s: { type: integer, format: int64, description: After how many seconds to ask again }
        mistakes:
          description: Those of a configuration that was not taken over, each with its place and a remedy
          type: array
          items: { type: string }

    Status:
      description: Fields that mean nothing in the node's kind of network are empty
      type: object
      required: [version, node_id, name, network_id, role, leader, index, ready, reason, uptime_s, insecure]
      properties:
        version: { type: string }
        node_id: { type: string }
        name: { type: string }
        network_id: { type: string }
        role: { $ref: '#/components/schemas/Role' }
        leader: { type: string, description: Name of the node that leads }
        index: { type: integer, format: int64, description: That of the table }
        ready: { type: boolean }
        reason: { type: string, description: 'Why it is not ready, in words' }
        uptime_s: { type: number }
        insecure: { type: boolean, description: It listens off loopback without keys }
        warnings: { type: array, items: { type: string } }
        plain_clients: { type: array, items: { $ref: '#/components/schemas/PlainClient' } }
        plain_requests: { type: integer, format: int64, description: Requests that came without encryption. Only with a network key }
        https: { $ref: '#/components/schemas/Certificate' }
        loaded: { type: string, format: date-time, description: When the node took its configuration over last }
        not_reloaded: { type: string, description: 'Why a later one was not taken over, in words' }
        needs_restart:
          description: What of the configuration waits for a restart
          type: array
          items: { type: string }
        pauses: { type: array, items: { $ref: '#/components/schemas/Pause' } }
        missed_events: { type: integer, format: int64, description: What happened to files since the node started and is not in its history }
        disk: { $ref: '#/components/schemas/Disk' }
        status: { $ref: '#/components/schemas/Condition' }
        why: { type: string, description: 'Why it is waiting or stuck, in words' }
        remedy: { type: string, description: 'What to do about it, in words' }
        since: { type: string, format: date-time, description: Since when it is }
    PauseKind: { type: string, description: 'outbox, queue or collector' }
    Pause:
      type: object
      required: [kind, name, since]
      properties:
        kind: { $ref: '#/components/schemas/PauseKind' }
        name: { type: string }
        by: { type: string, description: Who wants it }
        why: { type: string }
        since: { type: string, format: date-time }
        until: { type: string, format: date-time, description: When it ends by itself. Without it somebody has to resume }
    PauseChange:
      type: object
      required: [kind, name]
      properties:
        kind: { $ref: '#/components/schemas/PauseKind' }
        name: { type: string }
        for: { type: string, example: 2h, description: Without it somebody has to resume }
        by: { type: string, description: Who wants it }
        why: { type: string }
    Reloaded:
      description: What differs in the configuration that was taken over, by the keys of its file
      type: object
      required: [changed, restart]
      properties:
        changed: { type: array, items: { type: string }, description: What holds now }
        restart: { type: array, items: { type: string }, description: What holds after the next start }
        failed: { type: array, items: { type: string }, description: 'Which outboxes and inboxes do not run as they should, and why. Once that is mended another reload is enough' }
    Role: { type: string, description: 'leader, voter, nonvoter, follower, client or static' }
    Condition:
      description: 'ok, waiting (goes on by itself) or stuck (somebody must act)'
      type: string
    PlainClient:
      type: object
      required: [address, requests, last]
      properties:
        address: { type: string }
        requests: { type: integer, format: int64 }
        last: { type: string, format: date-time }
    Certificate:
      type: object
      required: [names, expires]
      properties:
        names: { type: array, items: { type: string }, description: And IP addresses }
        expires: { type: string, format: date-time }
    Disk:
      description: The room on a file system some seconds ago
      type: object
      required: [free_bytes, size_bytes]
      properties:
        free_bytes: { type: integer, format: int64 }
        size_bytes: { type: integer, format: int64 }
        reserve_bytes: { type: integer, format: int64, description: 'What is to stay free: with less, an inbox takes no files' }

    Spools:
      type: object
      required: [spools]
      properties:
        spools: { type: array, items: { $ref: '#/components/schemas/Spool' } }
        nodes: { type: array, items: { $ref: '#/components/schemas/NodeSpools' }, description: 'All nodes, this one among them, where they were asked for' }
    NodeSpools:
      type: object
      required: [name, spools]
      properties:
        name: { type: string, description: Or the address }
        node_id: { type: string }
        error: { type: string, description: Why its spools are not known }
        spools: { type: array, items: { $ref: '#/components/schemas/Spool' } }
    Spool:
      description: An outbox or an inbox. Numbers count files unless the name says otherwise
      type: object
      required: [name, kind, path, queued, in_flight, dead, oldest_s, targets]
      properties:
        name: { type: string }
        kind: { type: string, description: outbox or inbox }
        path: { type: string }
        queued: { type: integer, description: 'Of an outbox: waiting. Of an inbox: uploads that were cut and kept' }
        in_flight: { type: integer, description: 'Being sent, or being received' }
        dead: { type: integer, description: Set aside }
        oldest_s: { type: number, description: 'Age of the oldest that waits, in seconds' }
        state: { type: string, description: 'Why it does not work, in words' }
        targets: { type: array, items: { $ref: '#/components/schemas/Target' } }
        waiting: { type: array, items: { $ref: '#/components/schemas/Waiting' } }
        rejected: { type: array, items: { $ref: '#/components/schemas/Waiting' } }
        notes: { type: array, items: { type: string }, description: 'What does not work here as it should, and is done in another way' }
        disk: { $ref: '#/components/schemas/Disk' }
        status: { $ref: '#/components/schemas/Condition' }
        reason: { type: string, description: 'Why it is waiting or stuck, in words' }
        remedy: { type: string, description: 'What to do about it, in words' }
        since: { type: string, format: date-time }
        inbox: { $ref: '#/components/schemas/InboxCounts' }
        outbox: { $ref: '#/components/schemas/OutboxCounts' }
        each: { $ref: '#/components/schemas/EachCounts' }
    Target:
      description: What an outbox has for one collector
      type: object
      required: [collector, queued, in_flight, oldest_s, state, reason]
      properties:
        collector: { type: string }
        cluster: { type: string }
        queued: { type: integer }
        in_flight: { type: integer }
        oldest_s: { type: number }
        state: { type: string, description: 'ok, backoff (waits after a failure), draining, or gone (from the table)' }
        reason: { type: string }
        status: { $ref: '#/components/schemas/Condition' }
        remedy: { type: string }
        since: { type: string, format: date-time }
        delivered: { type: integer, format: int64, description: Files that it has acknowledged since the node started }
        delivered_bytes: { type: integer, format: int64 }
        limit: { type: integer, description: How many requests may be under way to it at a time }
        at_least_once: { type: boolean, description: It is one of the original and knows no ids. A file may be published twice there }
    Waiting:
      description: Files that stay in an outbox for one reason
      type: object
      required: [reason, files]
      properties:
        reason: { type: string }
        files: { type: integer }
        sample: { type: string, description: The name of one of them }
        status: { $ref: '#/components/schemas/Condition' }
        remedy: { type: string }
        since: { type: string, format: date-time, description: When the first of them changed last }
    InboxCounts:
      description: Since the node started
      type: object
      required: [collector, cluster, address, published, renamed, duplicates, sync_failures, refused_connections]
      properties:
        collector: { type: string }
        cluster: { type: string }
        address: { type: string, description: Host and port that it listens on }
        published: { type: integer, format: int64 }
        renamed: { type: integer, format: int64, description: 'Published under another name, since theirs was taken' }
        duplicates: { type: integer, format: int64, description: Answered with an earlier receipt }
        sync_failures: { type: integer, format: int64 }
        refused_connections: { type: integer, format: int64 }
        last_file: { type: string, format: date-time }
        unread: { $ref: '#/components/schemas/Unread' }
    Unread:
      description: Files that nobody has taken yet
      type: object
      required: [files]
      properties:
        files: { type: integer }
        oldest: { type: string, format: date-time, description: When the first of them came }
    OutboxCounts:
      description: Since the node started
      type: object
      required: [set_aside]
      properties:
        set_aside: { type: integer, format: int64 }
        possible_duplicates: { type: integer, format: int64, description: Deliveries that were flagged as possible duplicates }
        failures: { type: object, additionalProperties: { type: integer, format: int64 }, description: 'Attempts at a file that failed, by code' }
        held_by_rate: { type: boolean, description: Files would go faster without the rate of the configuration }
        swept: { type: integer, format: int64, description: Old files that were removed from the archive }
    EachCounts:
      description: Files that `bucket-relay each` took and that somebody has to act for
      type: object
      required: [dead, left]
      properties:
        dead: { type: integer, description: Set aside }
        left: { type: integer, description: Wait for their next try while no `each` runs }
        leftovers: { type: integer, description: 'Directories with files that commands left beside their input, up to 10,000' }
        blocked: { type: string, description: Why the running `each` makes no progress }
        remedy: { type: string, description: What to do about `blocked` }
        unreadable: { type: string, description: 'Why they can not be counted, in words' }

    Trace:
      type: object
      required: [steps, nodes]
      properties:
        steps: { type: array, items: { $ref: '#/components/schemas/Step' }, description: 'First what happened, in order of time, then where the file is' }
        nodes: { type: array, items: { $ref: '#/components/schemas/TracedNode' } }
    Step:
      type: object
      required: [node, step, name]
      properties:
        at: { type: string, format: date-time, description: 'When it happened, or with `now` since when it is so' }
        now: { type: boolean, description: This is where the file is }
        node: { type: string, description: Name of the node that tells it }
        step: { type: string, description: 'taken, delivered, received, moved, set-aside, retried, removed, vanished, waiting, not-taken or unread' }
        name: { type: string }
        published_as: { type: string }
        id: { type: string }
        size: { type: integer, format: int64 }
        sha256: { type: string }
        spool: { type: string, description: 'The outbox, or the collector of the inbox' }
        queue: { type: string, description: Whom it is for }
        to: { type: string, description: The queue that it was moved to }
        peer: { type: string, description: The node that it went to or came from }
        attempts: { type: integer }
        possible_duplicate: { type: boolean, description: A delivered or received file may be at another collector too }
        reason: { type: string }
        remedy: { type: string }
        next: { type: string, format: date-time, description: When it is tried again }
    TracedNode:
      description: A node that was asked
      type: object
      required: [name]
      properties:
        name: { type: string, description: Or the address }
        node_id: { type: string }
        error: { type: string, description: Why its answer lacks something }
        since: { type: string, format: date-time, description: How far back it remembers }
        missed: { type: integer, format: int64, description: Events that it could not write down }
        more: { type: boolean, description: 'It knows older steps, too' }

    DeadList:
      type: object
      required: [dead]
      properties:
        dead: { type: array, items: { $ref: '#/components/schemas/DeadFile' } }
        more: { type: boolean, description: There are others }
        next: { type: string, description: 'For the next page, as the parameter `after`' }
        total: { type: integer, description: How many match. On the first page alone }
        time: { type: string, format: date-time, description: 'For a change that touches nothing newer, as its `before`' }
    DeadFile:
      description: A file that was set aside, and why
      type: object
      required: [id, spool, name, size, code, reason, at]
      properties:
        id: { type: string }
        spool: { type: string, description: 'Name of the outbox, or of the inbox whose command failed' }
        name: { type: string }
        size: { type: integer, format: int64 }
        code: { type: string, description: 'Stable, for programs' }
        reason: { type: string, description: In words }
        collector: { type: string }
        cluster: { type: string }
        delivered: { type: array, items: { type: string }, description: Collectors that have it }
        owed: { type: array, items: { type: string }, description: Collectors that do not }
        attempts: { type: integer }
        at: { type: string, format: date-time }
        output: { type: string, description: 'The end of the output of the failed command. It needs the scope admin, as does its last line in reason' }
    DeadFilter:
      description: Files to which all that is given applies. An empty document means all files
      type: object
      properties:
        spool: { type: string }
        collector: { type: string }
        cluster: { type: string }
        code: { type: string }
        name: { type: string, description: 'A pattern, such as `*.json`' }
        ids: { type: array, items: { type: string }, description: These alone. It goes with no other criterion }
        before: { type: string, format: date-time, description: Set aside before that time }
    DeadChanged:
      type: object
      required: [files]
      properties:
        files: { type: integer, description: How many were retried or removed }
        ids: { type: array, items: { type: string }, description: The ids that they had }
        failed: { type: integer, description: How many are still set aside }
        errors: { type: object, additionalProperties: { type: string }, description: 'Why, by their ids' }
        cut: { type: boolean, description: There are too many to name all }
        more: { type: boolean, description: 'Not all could be looked at: ask again' }

    QueueList:
      type: object
      required: [queues]
      properties:
        queues: { type: array, items: { $ref: '#/components/schemas/Queue' } }
        time: { type: string, format: date-time, description: 'For a change that touches nothing newer, as its `before`' }
    Queue:
      type: object
      required: [spool, queue, cluster, files, oldest_s, status]
      properties:
        spool: { type: string, description: Name of the outbox }
        queue: { type: string, description: '`<cluster>@<collector>`, or `<cluster>@` for what any of its collectors may take' }
        cluster: { type: string }
        collector: { type: string }
        files: { type: integer }
        at_least: { type: boolean, description: 'There may be more: they are still being counted' }
        oldest_s: { type: number }
        status: { $ref: '#/components/schemas/Condition' }
        reason: { type: string }
        remedy: { type: string }
        since: { type: string, format: date-time }
    QueueChange:
      type: object
      required: [queue]
      properties:
        spool: { type: string, description: The outbox. Not needed where the node has one }
        queue: { type: string }
        to: { type: string, description: 'Of a move: the queue that gets the files. Without it the rules decide anew' }
        before: { type: string, format: date-time, description: Leave alone what came at that time or later }
        dry_run: { type: boolean, description: Only count }
    QueueChanged:
      type: object
      required: [files]
      properties:
        files: { type: integer }
        left: { type: integer, description: 'How many stay, such as those that are being sent: ask again for them' }
        time: { type: string, format: date-time, description: 'After a dry run: the `before` that touches nothing else' }

    Clusters:
      type: object
      required: [index, clusters]
      properties:
        index: { type: integer, format: int64 }
        network_id: { type: string, description: Whose table it is }
        clusters: { type: object, additionalProperties: { $ref: '#/components/schemas/Cluster' } }
        revoked: { type: array, items: { type: string }, description: Ids of tokens that all nodes refuse }
        has_leader: { type: boolean, description: Whether the node that answers knows a leader; missing in a static network }
    Mode:
      description: 'Each file goes to all collectors, to one of them, or to the one that its key belongs to'
      type: string
      enum: [all, one, key]
    Cluster:
      type: object
      required: [mode, collectors]
      properties:
        mode: { $ref: '#/components/schemas/Mode' }
        key: { type: string, description: 'Of mode `key`: a regular expression for the name of a file, whose first group is the key' }
        failover_after: { type: string, example: 30s, description: 'Always a time span, so that older nodes can read it. `167h59m59.999s` means `never`' }
        collectors: { type: array, items: { $ref: '#/components/schemas/ClusterCollector' } }
    ClusterCollector:
      type: object
      required: [id, node, address, port, state, alive]
      properties:
        id: { type: string }
        node: { type: string, description: Id of the node that runs it. Empty for a service that is none }
        address: { type: string }
        port: { type: integer }
        state: { $ref: '#/components/schemas/CollectorState' }
        alive: { type: boolean }
        external: { type: boolean, description: No member of the network runs it }
        absent_since: { type: string, format: date-time, description: When one that has missed three heartbeats was heard of last }
    CollectorState: { type: string, description: active or draining }
    ClusterChange:
      description: What is left out stays as it is. What `GET` gives for the cluster is taken, too
      type: object
      properties:
        mode: { $ref: '#/components/schemas/Mode' }
        key: { type: string }
        failover_after: { type: string, example: 30s, description: 'A time span of at most 7 days, or `never`' }
        collectors: { type: array, items: { $ref: '#/components/schemas/ClusterCollector' }, description: 'Is not changed here. If it is given, it must be what it is' }
    CollectorChange:
      description: What the table says of the collector is taken, too
      type: object
      required: [address]
      properties:
        node: { type: string, description: Id of the node that runs it. Needed unless it is external }
        address: { type: string, description: IP address or DNS name that uploaders reach it by }
        port: { type: integer, description: Without one it is given one }
        skip_ports: { type: array, items: { type: integer }, description: Ports that it must not be given }
        port_start: { type: integer, description: From where on it is given one }
        external: { type: boolean, description: No member of the network runs it }
        heartbeat: { type: string, example: 10s, description: 'Of an external one: how often it is registered again. It is absent when it misses three, or without any when nobody answers at its address for a day' }
        token: { type: string, description: For nodes that pass a request on }
        id: { type: string, description: 'If it is given, it must be that of the path' }
        state: { $ref: '#/components/schemas/CollectorState' }
        alive: { type: boolean, description: Is passed over }
        absent_since: { type: string, format: date-time, description: Is passed over }
    Registered:
      type: object
      required: [id, port]
      properties:
        id: { type: string }
        port: { type: integer }
        index: { type: integer, format: int64, description: That of the first table that has it so }

    Members:
      type: object
      required: [members]
      properties:
        members: { type: array, items: { $ref: '#/components/schemas/Member' } }
        refused: { type: array, items: { $ref: '#/components/schemas/Refusal' } }
    Member:
      type: object
      required: [node_id, name, address, http, raft, state, role, leader]
      properties:
        node_id: { type: string }
        name: { type: string }
        address: { type: string, description: That of its gossip }
        http: { type: string }
        raft: { type: string }
        state: { type: string, description: 'alive, suspect, failed or left' }
        role: { $ref: '#/components/schemas/Role' }
        leader: { type: boolean }
        generation: { type: integer, format: int64, description: Counts its starts }
        reason: { type: string, description: Why it is not yet what it is to be }
        keys: { type: array, items: { type: string }, description: 'Public names of its network keys, the one in use first' }
    Refusal:
      description: A node that was not taken in
      type: object
      required: [name, node_id, address, reason, at]
      properties:
        name: { type: string }
        node_id: { type: string }
        address: { type: string }
        reason: { type: string }
        at: { type: string, format: date-time }
    Health:
      type: object
      required: [healthy, leader, voters, failure_tolerance, index, nodes]
      properties:
        healthy: { type: boolean, description: There is a leader and every node is alive }
        leader: { type: string }
        voters: { type: integer }
        failure_tolerance: { type: integer, description: How many more voters may fail before nothing can be changed. Files flow on then }
        index: { type: integer, format: int64 }
        nodes: { type: array, items: { $ref: '#/components/schemas/NodeHealth' } }
        warnings: { type: array, items: { type: string } }
    NodeHealth:
      type: object
      required: [node_id, name, state, alive, voter, leader, role, last_contact_ms, lag]
      properties:
        node_id: { type: string }
        name: { type: string }
        state: { type: string }
        alive: { type: boolean }
        voter: { type: boolean }
        leader: { type: boolean }
        role: { $ref: '#/components/schemas/Role' }
        last_contact_ms: { type: number, nullable: true, description: Since it answered the leader }
        lag: { type: integer, format: int64, nullable: true, description: Log entries that it has not confirmed }
        reason: { type: string }
    Transfer:
      type: object
      properties:
        to: { type: string, description: Name or id of a node. Without it the best one is taken }
    Probe:
      type: object
      required: [from, name, expect, members, version]
      properties:
        from: { type: string }
        name: { type: string }
        expect: { type: integer }
        members: { type: array, items: { type: string } }
        version: { type: integer }
    ProbeAnswer:
      type: object
      required: [ok, has_state, expect, members]
      properties:
        ok: { type: boolean }
        has_state: { type: boolean }
        network_id: { type: string }
        expect: { type: integer }
        members: { type: array, items: { type: string } }
        reason: { type: string }

    TokenList:
      type: object
      required: [tokens]
      properties:
        tokens: { type: array, items: { $ref: '#/components/schemas/Token' } }
    Token:
      type: object
      required: [id, scopes, made, expires]
      properties:
        id: { type: string }
        scopes: { type: array, items: { type: string } }
        made: { type: string, format: date-time }
        expires: { type: string, format: date-time }
        by: { type: string, description: 'Who made it: a node, or the id of another token' }
        revoked: { type: boolean }
        collectors: { type: array, items: { type: string }, description: Ids of those that are registered with it }
        token: { type: string, description: The text that its holder shows }
    TokenRequest:
      type: object
      required: [scopes, valid]
      properties:
        scopes: { type: array, items: { type: string }, description: '`read`, `admin`, `send:CLUSTER` or `collect:CLUSTER`, where `*` is every cluster' }
        valid: { type: string, example: 720h, description: For how long }
    CertificateRequest:
      type: object
      required: [key]
      properties:
        key: { type: string, format: byte, description: The public half of its key pair }
    Credentials:
      type: object
      required: [certificate, keys]
      properties:
        certificate: { type: array, items: { type: string, format: byte }, description: 'DER, the leaf first' }
        keys: { type: array, items: { $ref: '#/components/schemas/PublicKey' } }
    PublicKey:
      description: What may be known of a network key
      type: object
      required: [id, ca, tokens]
      properties:
        id: { type: string }
        ca: { type: string, format: byte }
        tokens: { type: string, format: byte }

    OriginalRegistered:
      type: object
      required: [id, port]
      properties:
        id: { type: string }
        port: { type: integer }
    OriginalRemoved:
      type: object
      required: [success]
      properties:
        success: { type: integer }
    OriginalClusters:
      type: object
      additionalProperties: { type: object, additionalProperties: { $ref: '#/components/schemas/OriginalAddress' } }
    OriginalAddress:
      type: object
      required: [address, port]
      properties:
        address: { type: string }
        port: { type: integer }

    Receipt:
      description: The file is in the inbox for good
      type: object
      required: [id, name, size, collector, durability]
      properties:
        id: { type: string, description: 'The `Idempotency-Key`, or the one that was made for the file' }
        name: { type: string, description: The name that was asked for }
        published_as: { type: string, description: The name that it got }
        size: { type: integer, format: int64 }
        sha256: { type: string, description: In hexadecimal }
        collector: { type: string }
        durability: { type: string }
        settled: { type: boolean, description: 'It was delivered long ago, and nothing but its id is known any more' }
