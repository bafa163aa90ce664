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
    Condition: { type: string, description: 'ok, waiting (recovers without an operator) or stuck (an operator must act)' }
    Role: { type: string, description: 'leader, voter, nonvoter, follower, client or static' }
    PauseKind: { type: string, description: 'outbox, queue or collector' }
    CollectorState: { type: string, description: active or draining }
    Mode:
      description: 'Each file goes to all collectors of the cluster, to any one collector, or to the collector that its routing key selects.'
      type: string
      enum: [all, one, key]
    Receipt:
      description: Confirms that the file is in the inbox, on stable storage.
      type: object
      required: [id, name, size, collector, durability]
      properties:
        id: { type: string, description: 'the `Idempotency-Key`, or a generated id if the request had none' }
        name: { type: string, description: the requested name }
        published_as: { type: string, description: the name in the inbox }
        size: { type: integer, format: int64 }
        sha256: { type: string, description: in hexadecimal }
        collector: { type: string }
        durability: { type: string }
        settled: { type: boolean, description: 'the file was delivered long ago, and the collector only knows its id' }
    Credentials:
      description: The certificate of a client node, and the public parts of the network keys.
      type: object
      required: [certificate, keys]
      properties:
        certificate: { type: array, items: { type: string, format: byte }, description: 'DER, the leaf first' }
        keys: { type: array, items: { $ref: '#/components/schemas/PublicKey' } }
    PublicKey:
      description: The public part of a network key.
      type: object
      required: [id, ca, tokens]
      properties:
        id: { type: string }
        ca: { type: string, format: byte }
        tokens: { type: string, format: byte }
    OriginalRemoved:
      type: object
      required: [success]
      properties:
        success: { type: integer }
    OriginalClusters:
      type: object
      additionalProperties: { type: object, additionalProperties: { $ref: '#/components/schemas/OriginalAddress' } }

    # The remaining schemas are generated from the Go types by 'go generate ./httpapi'. Do not edit them.
    Certificate:
      description: 'Summarizes a TLS certificate.'
      type: object
      required: [names, expires]
      properties:
        names: { type: array, items: { type: string }, description: 'DNS names and IP addresses' }
        expires: { type: string, format: date-time }
    CertificateRequest:
      description: 'The body of POST /v1/certificate.'
      type: object
      required: [key]
      properties:
        key: { type: string, format: byte, description: 'the public half of a client node''s key pair' }
    Cluster:
      description: 'One cluster of the table.'
      type: object
      required: [mode, collectors]
      properties:
        mode: { $ref: '#/components/schemas/Mode' }
        key: { type: string, description: 'A regular expression for the file name, in mode key. Its first group is the routing key.' }
        failover_after: { type: string, example: '30s', description: 'Always a duration, so that older nodes can parse it. The value 167h59m59.999s means never.' }
        collectors: { type: array, items: { $ref: '#/components/schemas/ClusterCollector' }, description: 'sorted by id, never null' }
    ClusterChange:
      description: 'The body of PUT /v1/clusters/{name}. An omitted field keeps its value. The result of a GET for the cluster is accepted too.'
      type: object
      properties:
        mode: { $ref: '#/components/schemas/Mode' }
        key: { type: string, description: 'in mode key, the regular expression that extracts the routing key' }
        failover_after: { type: string, example: '30s', description: 'a duration of at most 7 days, or `never`' }
        collectors: { type: array, items: { $ref: '#/components/schemas/ClusterCollector' }, description: 'read-only; if present, it must match the table' }
    ClusterCollector:
      description: 'One collector of a cluster.'
      type: object
      required: [id, node, address, port, state, alive]
      properties:
        id: { type: string }
        node: { type: string, description: 'id of the node that runs the collector; empty if no node does' }
        address: { type: string }
        port: { type: integer }
        state: { $ref: '#/components/schemas/CollectorState' }
        alive: { type: boolean, description: 'a hint from gossip; true if no hint is available' }
        external: { type: boolean, description: 'Set for a collector that no member of the network runs.' }
        absent_since: { type: string, format: date-time, description: 'The time, in UTC, of the last heartbeat of an external collector that has missed three heartbeats. It is omitted for other collectors. Files for an absent collector wait.' }
    Clusters:
      description: 'The response to GET /v1/clusters: this node''s copy of the table.'
      type: object
      required: [index, clusters]
      properties:
        index: { type: integer, format: int64, description: 'Repeated in the Relay-Index header. A caller passes it to wait for the next change.' }
        network_id: { type: string, description: 'Identifies the network, because a different node may now respond at the same address. It is empty in a static network and for a node that is in no network.' }
        clusters: { type: object, additionalProperties: { $ref: '#/components/schemas/Cluster' } }
        revoked: { type: array, items: { type: string }, description: 'ids of revoked tokens, sorted' }
        has_leader: { type: boolean, description: 'whether the node knows a leader; omitted in a static network' }
    CollectorChange:
      description: 'The body of PUT /v1/clusters/{name}/collectors/{id}. A `ClusterCollector` from the table is accepted too.'
      type: object
      required: [address]
      properties:
        node: { type: string, description: 'id of the collector''s node; required unless `external` is set' }
        address: { type: string, description: 'IP address or DNS name that uploaders dial' }
        port: { type: integer, description: 'without it, the network assigns a port' }
        skip_ports: { type: array, items: { type: integer }, description: 'Lists ports that must not be assigned. It applies only without `port`.' }
        port_start: { type: integer, description: 'The first port to consider. Without it, the network decides.' }
        external: { type: boolean, description: 'Set by a node that is not a member. The collector counts as absent after it misses three heartbeats, which are repeated registrations. With a heartbeat of 24h or none, it counts as absent when its address has not responded for a day.' }
        heartbeat: { type: string, example: '10s', description: 'interval between registrations if `external` is set' }
        token: { type: string, description: 'The id of the caller''s token. A node sets it when it forwards the request.' }
        id: { type: string, description: 'if present, it must match the path' }
        state: { $ref: '#/components/schemas/CollectorState' }
        alive: { type: boolean, description: 'ignored' }
        absent_since: { type: string, format: date-time, description: 'ignored' }
    DeadChanged:
      description: 'The result of a bulk retry or removal.'
      type: object
      required: [files]
      properties:
        files: { type: integer, description: 'number of files that were retried or removed' }
        ids: { type: array, items: { type: string }, description: 'The ids that these files had as dead letters.' }
        failed: { type: integer, description: 'number of files that are still dead letters, and of unknown ids' }
        errors: { type: object, additionalProperties: { type: string }, description: 'Maps each failed id to an error message.' }
        cut: { type: boolean, description: 'Reports that `ids` and `errors` were truncated at 200,000 entries. The numbers in `files` and `failed` still count all files.' }
        more: { type: boolean, description: 'Reports that the node could not process all files at once. Repeat the request.' }
    DeadFile:
      description: 'Describes one dead letter and its cause. Requests to retry or remove it use its `id`.'
      type: object
      required: [id, spool, name, size, code, reason, at]
      properties:
        id: { type: string }
        spool: { type: string, description: 'name of the outbox, or of the inbox whose command failed' }
        name: { type: string }
        size: { type: integer, format: int64 }
        code: { type: string, description: 'stable, kebab-case' }
        reason: { type: string, description: 'human-readable' }
        collector: { type: string }
        cluster: { type: string }
        delivered: { type: array, items: { type: string }, description: 'collectors that have the file' }
        owed: { type: array, items: { type: string }, description: 'collectors that still lack it' }
        attempts: { type: integer }
        at: { type: string, format: date-time, description: 'when the file became a dead letter, in UTC' }
        output: { type: string, description: 'The last 1000 bytes, at most, that the failed command printed. For a caller without the scope admin it is omitted, and its last line is removed from `reason`.' }
    DeadFilter:
      description: 'Selects the dead letters that match all fields that are set. An empty filter selects all dead letters.'
      type: object
      properties:
        spool: { type: string, description: 'name of the outbox or inbox' }
        collector: { type: string }
        cluster: { type: string }
        code: { type: string }
        name: { type: string, description: 'a glob pattern such as `*.json`, in the syntax of Go''s path.Match' }
        ids: { type: array, items: { type: string }, description: 'Selects exactly these dead letters, and an empty list selects none. It cannot be combined with the other criteria. The field `before` is ignored, because a file gets a new id when it becomes a dead letter again.' }
        before: { type: string, format: date-time, description: 'Selects files that became dead letters before that time. By default there is no limit.' }
    DeadList:
      description: 'The response to GET /v1/dead: a page of dead letters, ordered by outbox and then by claim, oldest first.'
      type: object
      required: [dead]
      properties:
        dead: { type: array, items: { $ref: '#/components/schemas/DeadFile' } }
        more: { type: boolean, description: 'Reports that there are more dead letters. They are on the next page or, if `next` is empty, beyond what the node can list.' }
        next: { type: string, description: 'The value to pass as the parameter `after` to get the next page.' }
        total: { type: integer, description: 'Counts all matching dead letters. Only the first page has it, because later pages would have to read everything again.' }
        time: { type: string, format: date-time, description: 'When the listing began, by the node''s clock. A change that passes it as `before` does not affect later dead letters. Older nodes omit it.' }
    Disk:
      description: 'The space on a file system, as of a few seconds ago.'
      type: object
      required: [free_bytes, size_bytes]
      properties:
        free_bytes: { type: integer, format: int64 }
        size_bytes: { type: integer, format: int64 }
        reserve_bytes: { type: integer, format: int64, description: 'with less free space, an inbox rejects files' }
    EachCounts:
      description: 'Counts the files that ''bucket-relay each'' took from an inbox and that need an operator''s attention, as of a few seconds ago.'
      type: object
      required: [dead, left]
      properties:
        dead: { type: integer, description: 'dead letters that the command could not process' }
        left: { type: integer, description: 'waiting for a retry while no ''each'' runs' }
        leftovers: { type: integer, description: 'Counts the directories with files that commands left beside their input, up to 10,000.' }
        blocked: { type: string, description: 'Explains why the running ''each'' makes no progress. It is usually empty.' }
        remedy: { type: string, description: 'what an operator can do about `blocked`' }
        unreadable: { type: string, description: 'Explains why the node cannot count or list these files. It is usually empty.' }
    Health:
      description: 'The response to GET /v1/health.'
      type: object
      required: [healthy, leader, voters, failure_tolerance, index, nodes]
      properties:
        healthy: { type: boolean, description: 'there is a leader and every node is alive' }
        leader: { type: string, description: 'name of the leader; empty if there is none' }
        voters: { type: integer }
        failure_tolerance: { type: integer, description: 'How many more voters may fail before the network loses its quorum. Files continue to flow without a quorum.' }
        index: { type: integer, format: int64, description: 'index of the table' }
        nodes: { type: array, items: { $ref: '#/components/schemas/NodeHealth' }, description: 'sorted by name' }
        warnings: { type: array, items: { type: string } }
    InboxCounts:
      description: 'An inbox''s totals since its node started.'
      type: object
      required: [collector, cluster, address, published, renamed, duplicates, sync_failures, refused_connections]
      properties:
        collector: { type: string }
        cluster: { type: string }
        address: { type: string, description: 'host:port on which the collector listens' }
        published: { type: integer, format: int64 }
        renamed: { type: integer, format: int64, description: 'published under another name because of a name conflict' }
        duplicates: { type: integer, format: int64, description: 'repeated uploads that got an earlier receipt' }
        sync_failures: { type: integer, format: int64, description: 'Counts failed syncs. The affected files were not acknowledged.' }
        refused_connections: { type: integer, format: int64, description: 'Counts the connections that the listener''s limits rejected.' }
        last_file: { type: string, format: date-time, description: 'When a file was last published or, if none was, when the inbox was created.' }
        unread: { $ref: '#/components/schemas/Unread' }
    Member:
      description: 'One node of the network as gossip sees it.'
      type: object
      required: [node_id, name, address, http, raft, state, role, leader]
      properties:
        node_id: { type: string }
        name: { type: string }
        address: { type: string, description: 'gossip address' }
        http: { type: string, description: 'address of the admin API' }
        raft: { type: string, description: 'raft address' }
        state: { type: string, description: 'alive, suspect, failed or left' }
        role: { $ref: '#/components/schemas/Role' }
        leader: { type: boolean }
        generation: { type: integer, format: int64, description: 'Counts the starts of the node.' }
        reason: { type: string, description: 'Explains why the node does not have its intended role yet.' }
        keys: { type: array, items: { type: string }, description: 'The public names of the node''s network keys, the active one first. A node without a network key does not encrypt.' }
    Members:
      description: 'The response to GET /v1/members.'
      type: object
      required: [members]
      properties:
        members: { type: array, items: { $ref: '#/components/schemas/Member' }, description: 'sorted by name' }
        refused: { type: array, items: { $ref: '#/components/schemas/Refusal' }, description: 'nodes that were not admitted, with reasons' }
    NodeHealth:
      description: 'The health of one node.'
      type: object
      required: [node_id, name, state, alive, voter, leader, role, last_contact_ms, lag]
      properties:
        node_id: { type: string }
        name: { type: string }
        state: { type: string, description: 'according to gossip' }
        alive: { type: boolean }
        voter: { type: boolean }
        leader: { type: boolean }
        role: { $ref: '#/components/schemas/Role' }
        last_contact_ms: { type: number, nullable: true, description: 'time since the node''s last response to the leader; null if it is not a raft peer' }
        lag: { type: integer, format: int64, nullable: true, description: 'unacknowledged log entries; null if it is not a raft peer' }
        reason: { type: string }
    NodeSpools:
      description: 'Holds the spools of one node of a network.'
      type: object
      required: [name, spools]
      properties:
        name: { type: string, description: 'the node''s name, or its address if the name is unknown' }
        node_id: { type: string }
        error: { type: string, description: 'why the spools are unknown; empty on success' }
        spools: { type: array, items: { $ref: '#/components/schemas/Spool' } }
    OriginalAddress:
      description: 'A collector''s address in the format of bucket-relay for Node.js.'
      type: object
      required: [address, port]
      properties:
        address: { type: string }
        port: { type: integer }
    OriginalRegistered:
      description: 'The response to GET /register.'
      type: object
      required: [id, port]
      properties:
        id: { type: string }
        port: { type: integer }
    OutboxCounts:
      description: 'An outbox''s totals since its node started.'
      type: object
      required: [set_aside]
      properties:
        set_aside: { type: integer, format: int64, description: 'files that became dead letters' }
        failures: { type: object, additionalProperties: { type: integer, format: int64 }, description: 'failed attempts, by code' }
        possible_duplicates: { type: integer, format: int64, description: 'Counts deliveries that were flagged as possible duplicates.' }
        held_by_rate: { type: boolean, description: 'Set while the configured rate limit slows deliveries.' }
        swept: { type: integer, format: int64, description: 'Counts the files that were removed from the archive because of their age.' }
    Pause:
      description: 'Holds files in their queues. New files are still added to paused queues.'
      type: object
      required: [kind, name, since]
      properties:
        kind: { $ref: '#/components/schemas/PauseKind' }
        name: { type: string }
        by: { type: string, description: 'who requested the pause' }
        why: { type: string, description: 'free text' }
        since: { type: string, format: date-time }
        until: { type: string, format: date-time, description: 'when the pause expires; omitted if it lasts until resumed' }
    PauseChange:
      description: 'A request to pause or resume. Resuming uses only `kind` and `name`.'
      type: object
      required: [kind, name]
      properties:
        kind: { $ref: '#/components/schemas/PauseKind' }
        name: { type: string }
        for: { type: string, example: '2h', description: 'a duration; without it, the pause lasts until resumed' }
        by: { type: string, description: 'who requests the pause; the default is the caller''s address' }
        why: { type: string, description: 'free text' }
    PlainClient:
      description: 'A client that connects without encryption.'
      type: object
      required: [address, requests, last]
      properties:
        address: { type: string }
        requests: { type: integer, format: int64 }
        last: { type: string, format: date-time }
    Probe:
      description: 'The body of POST /v1/internal/bootstrap-check, with which a node proposes to bootstrap a network.'
      type: object
      required: [from, name, expect, members, version]
      properties:
        from: { type: string, description: 'id of the proposing node' }
        name: { type: string }
        expect: { type: integer }
        members: { type: array, items: { type: string }, description: 'ids of the proposed members' }
        version: { type: integer }
    ProbeAnswer:
      description: 'The response to a `Probe`. With `ok`, the node promises not to take part in another bootstrap for a while.'
      type: object
      required: [ok, has_state, expect, members]
      properties:
        ok: { type: boolean }
        has_state: { type: boolean }
        network_id: { type: string }
        expect: { type: integer }
        members: { type: array, items: { type: string } }
        reason: { type: string }
    Problem:
      description: 'An error response: a problem document as defined in RFC 9457.'
      type: object
      required: [type, title, status, code]
      properties:
        type: { type: string }
        title: { type: string, description: 'the same for every problem with this code' }
        status: { type: integer, description: 'the HTTP status of the response' }
        code: { type: string, description: 'stable, for programs' }
        detail: { type: string, description: 'describes this occurrence' }
        request_id: { type: string, description: 'identifies the cause in the node''s log' }
        retry_after_s: { type: integer, format: int64, description: 'seconds to wait before a retry' }
        mistakes: { type: array, items: { type: string }, description: 'Lists the errors in a rejected configuration, each with its location and a remedy.' }
    Queue:
      description: 'Describes the files in one outbox that wait for one collector, or for any collector of a cluster.'
      type: object
      required: [spool, queue, cluster, files, oldest_s, status]
      properties:
        spool: { type: string, description: 'name of the outbox' }
        queue: { type: string, description: '`<cluster>@<collector>`, or `<cluster>@` for any collector' }
        cluster: { type: string }
        collector: { type: string }
        files: { type: integer }
        at_least: { type: boolean, description: 'counting is in progress, so `files` is a lower bound' }
        oldest_s: { type: number, description: 'age of the oldest file in seconds, 0 when none' }
        status: { $ref: '#/components/schemas/Condition' }
        reason: { type: string, description: 'why the status is not ok' }
        remedy: { type: string, description: 'what an operator can do; for the status waiting, only if it persists' }
        since: { type: string, format: date-time, description: 'when the status became waiting or stuck, in UTC' }
    QueueChange:
      description: 'A request to move or drop the files of one queue.'
      type: object
      required: [queue]
      properties:
        spool: { type: string, description: 'the outbox; optional if the node has only one' }
        queue: { type: string }
        to: { type: string, description: 'The destination queue of a move. If it is empty, the files are routed again as new files.' }
        before: { type: string, format: date-time, description: 'Limits the change to files that the outbox claimed before that time. The default is now.' }
        dry_run: { type: boolean, description: 'count the files without changing them' }
    QueueChanged:
      description: 'Reports how many files were moved or dropped, or would be in a dry run.'
      type: object
      required: [files]
      properties:
        files: { type: integer }
        left: { type: integer, description: 'Counts the files that remain because they are in flight or could not be moved or dropped. Repeat the request for them. In a move without `to`, files that are also queued for other collectors remain too, because routing them again would resend them to all collectors.' }
        time: { type: string, format: date-time, description: 'The effective `before` of the request. After a dry run, a request that passes this time affects only files that were counted.' }
    QueueList:
      description: 'The response to GET /v1/queues.'
      type: object
      required: [queues]
      properties:
        queues: { type: array, items: { $ref: '#/components/schemas/Queue' } }
        time: { type: string, format: date-time, description: 'When the listing began, by the node''s clock. A change that passes it as `before` does not affect later files.' }
    Refusal:
      description: 'Describes a node that was not admitted to the network.'
      type: object
      required: [name, node_id, address, reason, at]
      properties:
        name: { type: string }
        node_id: { type: string }
        address: { type: string }
        reason: { type: string }
        at: { type: string, format: date-time }
    Registered:
      description: 'The response to a registration: the collector''s id and port.'
      type: object
      required: [id, port]
      properties:
        id: { type: string }
        port: { type: integer }
        index: { type: integer, format: int64, description: 'index of the first table that includes the registration' }
    Reloaded:
      description: 'The response to POST /v1/reload. It lists the changed settings by their names in the configuration file. An invalid configuration changes nothing and returns a `Problem` that lists the errors.'
      type: object
      required: [changed, restart]
      properties:
        changed: { type: array, items: { type: string }, description: 'settings that are in effect now' }
        restart: { type: array, items: { type: string }, description: 'settings that take effect after a restart' }
        failed: { type: array, items: { type: string }, description: 'Describes the outboxes and inboxes that do not run as configured. After the cause is fixed, another reload is enough.' }
    Spool:
      description: 'The state of one outbox or inbox. The numbers are current values from the spool itself, and count files unless the name says otherwise.'
      type: object
      required: [name, kind, path, queued, in_flight, dead, oldest_s, targets]
      properties:
        name: { type: string }
        kind: { type: string, description: 'outbox or inbox' }
        path: { type: string }
        queued: { type: integer, description: 'outbox: files that wait, claimed or not; inbox: partial uploads' }
        in_flight: { type: integer, description: 'being sent, or being received' }
        dead: { type: integer, description: 'dead letters' }
        oldest_s: { type: number, description: 'age of the oldest queued file in seconds, 0 when none' }
        state: { type: string, description: 'why the spool does not work; empty if it works' }
        targets: { type: array, items: { $ref: '#/components/schemas/Target' }, description: 'outbox: one per collector, sorted by id' }
        waiting: { type: array, items: { $ref: '#/components/schemas/Waiting' }, description: 'outbox: files not yet offered to any collector' }
        rejected: { type: array, items: { $ref: '#/components/schemas/Waiting' }, description: 'outbox: entries that cannot be claimed as they are' }
        notes: { type: array, items: { type: string }, description: 'active fallbacks, such as working without leases' }
        disk: { $ref: '#/components/schemas/Disk' }
        status: { $ref: '#/components/schemas/Condition' }
        reason: { type: string, description: 'why the status is not ok' }
        remedy: { type: string, description: 'what an operator can do' }
        since: { type: string, format: date-time, description: 'when the status became waiting or stuck, in UTC' }
        inbox: { $ref: '#/components/schemas/InboxCounts' }
        outbox: { $ref: '#/components/schemas/OutboxCounts' }
        each: { $ref: '#/components/schemas/EachCounts' }
    Spools:
      description: 'The response to GET /v1/spools: every outbox and inbox of the node, in configuration order.'
      type: object
      required: [spools]
      properties:
        spools: { type: array, items: { $ref: '#/components/schemas/Spool' } }
        nodes: { type: array, items: { $ref: '#/components/schemas/NodeSpools' }, description: 'Lists all nodes of the network, including this one. It is set only with ?all.' }
    Status:
      description: 'The response to GET /v1/status: the node''s identity and state. Fields that do not apply to its kind of network are empty.'
      type: object
      required: [version, node_id, name, network_id, role, leader, index, ready, reason, uptime_s, insecure]
      properties:
        version: { type: string }
        node_id: { type: string }
        name: { type: string }
        network_id: { type: string }
        role: { $ref: '#/components/schemas/Role' }
        leader: { type: string, description: 'name of the leader' }
        index: { type: integer, format: int64, description: 'index of the node''s copy of the table' }
        ready: { type: boolean }
        reason: { type: string, description: 'why it is not ready; empty if it is ready' }
        uptime_s: { type: number }
        insecure: { type: boolean, description: 'the node listens beyond loopback without a network key' }
        warnings: { type: array, items: { type: string }, description: 'human-readable sentences' }
        plain_clients: { type: array, items: { $ref: '#/components/schemas/PlainClient' }, description: 'The clients that connected without encryption since the node started, most recent first.' }
        plain_requests: { type: integer, format: int64, description: 'Counts the requests that arrived without encryption. Only a node with a network key reports it.' }
        https: { $ref: '#/components/schemas/Certificate' }
        loaded: { type: string, format: date-time, description: 'When the node last applied a configuration, at startup or by a reload.' }
        not_reloaded: { type: string, description: 'Explains why a later reload was rejected. It is empty if none was.' }
        needs_restart: { type: array, items: { type: string }, description: 'Lists the changed settings that take effect only after a restart.' }
        pauses: { type: array, items: { $ref: '#/components/schemas/Pause' } }
        missed_events: { type: integer, format: int64, description: 'Counts the file events since the node started that are missing from its history.' }
        disk: { $ref: '#/components/schemas/Disk' }
        status: { $ref: '#/components/schemas/Condition' }
        why: { type: string, description: 'why the status is not ok' }
        remedy: { type: string, description: 'what an operator can do' }
        since: { type: string, format: date-time, description: 'when the status became waiting or stuck, in UTC' }
    Step:
      description: 'One event in a file''s history or, if `now` is set, the file''s current location.'
      type: object
      required: [node, step, name]
      properties:
        at: { type: string, format: date-time, description: 'The time of the event, by the node''s clock. If `now` is set, it is when the current state began, if known.' }
        now: { type: boolean, description: 'this step is the file''s current location' }
        node: { type: string, description: 'name of the reporting node' }
        step: { type: string, description: 'One of taken, delivered, received, moved, set-aside, retried, removed, vanished, waiting, not-taken, unread and tried.' }
        name: { type: string }
        published_as: { type: string, description: 'the name in the inbox, if it differs from `name`' }
        id: { type: string }
        size: { type: integer, format: int64, description: 'in bytes' }
        sha256: { type: string }
        spool: { type: string, description: 'the outbox, or the collector of the inbox' }
        queue: { type: string, description: 'name of the queue' }
        to: { type: string, description: 'the queue that the file was moved to' }
        peer: { type: string, description: 'name or id of the destination or source node' }
        attempts: { type: integer, description: 'attempts so far' }
        possible_duplicate: { type: boolean, description: 'Reports that a delivered or received file may be at another collector too.' }
        reason: { type: string, description: 'for a delivered file, why the previous attempt failed' }
        remedy: { type: string, description: 'what the operator should do' }
        next: { type: string, format: date-time, description: 'time of the next attempt' }
    Target:
      description: 'The state of deliveries from one outbox to one collector.'
      type: object
      required: [collector, queued, in_flight, oldest_s, state, reason]
      properties:
        collector: { type: string }
        cluster: { type: string }
        queued: { type: integer }
        in_flight: { type: integer }
        oldest_s: { type: number, description: 'age of the oldest queued file in seconds' }
        state: { type: string, description: 'One of ok, backoff (waiting after a failure), draining, paused and gone (no longer in the table).' }
        reason: { type: string, description: 'human-readable; empty if `state` is ok' }
        status: { $ref: '#/components/schemas/Condition' }
        remedy: { type: string, description: 'what an operator can do' }
        since: { type: string, format: date-time, description: 'when the status became waiting or stuck, in UTC' }
        delivered: { type: integer, format: int64, description: 'Counts the files that the collector has acknowledged to this outbox since the node started.' }
        delivered_bytes: { type: integer, format: int64, description: 'total size of those files' }
        limit: { type: integer, description: 'The number of requests that may be in flight to the collector. It adapts automatically between 1 and max_conn.' }
        at_least_once: { type: boolean, description: 'Set for a Node.js collector. That collector ignores ids, so it may publish a file twice if a response is lost.' }
    Token:
      description: 'The record of a token.'
      type: object
      required: [id, scopes, made, expires]
      properties:
        id: { type: string }
        scopes: { type: array, items: { type: string } }
        made: { type: string, format: date-time }
        expires: { type: string, format: date-time }
        by: { type: string, description: 'the creator: a node, or the id of another token' }
        revoked: { type: boolean }
        collectors: { type: array, items: { type: string }, description: 'The sorted ids of the collectors registered with this token. After the token expires or is revoked, they get no files but stay in the table, so that their queued files are not lost.' }
        token: { type: string, description: 'The secret that the holder presents. Only the response that creates the token has it.' }
    TokenList:
      description: 'The response to GET /v1/tokens.'
      type: object
      required: [tokens]
      properties:
        tokens: { type: array, items: { $ref: '#/components/schemas/Token' }, description: 'sorted by id; omits tokens that expired long ago' }
    TokenRequest:
      description: 'The body of POST /v1/tokens.'
      type: object
      required: [scopes, valid]
      properties:
        scopes: { type: array, items: { type: string }, description: 'read, admin, send:CLUSTER or collect:CLUSTER; * is every cluster' }
        valid: { type: string, example: '720h', description: 'the token''s lifetime' }
    Trace:
      description: 'The response to GET /v1/trace.'
      type: object
      required: [steps, nodes]
      properties:
        steps: { type: array, items: { $ref: '#/components/schemas/Step' }, description: 'past events in time order, then current locations' }
        nodes: { type: array, items: { $ref: '#/components/schemas/TracedNode' }, description: 'sorted by name' }
    TracedNode:
      description: 'Describes a node that a trace queried or failed to query.'
      type: object
      required: [name]
      properties:
        name: { type: string, description: 'the node''s name, or its address if the name is unknown' }
        node_id: { type: string }
        error: { type: string, description: 'Explains why the node''s response is incomplete or missing. It is empty on success.' }
        since: { type: string, format: date-time, description: 'The time of the oldest event in the node''s history, for any file. It is omitted if the history is empty.' }
        missed: { type: integer, format: int64, description: 'Counts the events after `since`, for any file, that the node could not record.' }
        more: { type: boolean, description: 'Reports that the node has older steps too.' }
    Transfer:
      description: 'The body of POST /v1/leader/transfer.'
      type: object
      properties:
        to: { type: string, description: 'name or id of a node; empty for the best candidate' }
    Unread:
      description: 'Counts the files in an inbox that no consumer has taken. The count is a few seconds old, or up to a minute for 100,000 files or more.'
      type: object
      required: [files]
      properties:
        files: { type: integer }
        oldest: { type: string, format: date-time, description: 'arrival time of the oldest file, if there is one' }
    Waiting:
      description: 'Counts the files that remain in an outbox for the same reason. Files that the filter excludes and files that are being written have the status ok.'
      type: object
      required: [reason, files]
      properties:
        reason: { type: string, description: 'human-readable' }
        files: { type: integer }
        sample: { type: string, description: 'the name of one of the files' }
        status: { $ref: '#/components/schemas/Condition' }
        remedy: { type: string, description: 'what an operator can do' }
        since: { type: string, format: date-time, description: 'the earliest time at which one of the files last changed, in UTC' }
