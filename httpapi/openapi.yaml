openapi: 3.0.3
info:
  title: Bucket-Relay
  version: '1'
  license: { name: MIT }
  description: |
    The HTTP API of Bucket-Relay. This document describes two servers: the admin API on a node's HTTP port, and the port on
    which a collector receives files. The collector's paths are `/` and `/{name}`, and have their own `servers` entry.

    Every path that supports `GET` also supports `HEAD`. Every error response is a problem document (`Problem`) with a stable
    `code`. New versions may add fields to responses, so clients must ignore unknown fields. String fields such as a state
    may get new values too. A request that changes state is rejected if it has an unknown field or parameter.

    The id of a site's inbox is ambiguous if it is also the name of another node. Write `id=ID` then, or send the header
    `Relay-Resolved: ?1` if the request has only ids.

    Requests accept the names and times that the commands accept. A collector or queue may be `work@n2`, `work on n2` or,
    if that is unambiguous, `n2`. A `date-time` may also be `2026-07-01`, `2026-07-01 14:30 Europe/Berlin`, `today`,
    `yesterday` or an age such as `36h`. A duration may have days, as in `90d`. Every request of the admin API takes the
    parameter `pretty`, which indents a JSON response. A `GET` about the whole network ignores the parameter `node`,
    except for the history. Any other request that does not list `node` rejects it.

    If the network has a network key, `x-right` is the right that a request needs: `none`, `follow` (any token), `read`, `collect`,
    `operate` (the scope `admin`), `deliver` (the scope `send:CLUSTER`), `member` (only members of the network) or `original`
    (the scope `admin`, or an address in `plain_from`). A site and a node without a network key serve only their own user and
    root, apart from the probes and the metrics.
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
  - { name: network, description: State that all nodes of a network share }
  - { name: tokens, description: Access control }
  - { name: original, description: 'For the programs of bucket-relay for Node.js, which read only the JSON body and send no User-Agent' }
  - { name: internal, description: Requests between nodes }
  - { name: files, description: The port of a collector }
paths:
  /healthz:
    get:
      operationId: getLiveness
      tags: [node]
      x-right: none
      summary: Check that the process is running
      parameters:
        - { $ref: '#/components/parameters/Node' }
      responses:
        '200':
          description: The process is running
          content: { text/plain: { schema: { type: string } } }
        default: { $ref: '#/components/responses/Problem' }
  /readyz:
    get:
      operationId: getReadiness
      tags: [node]
      x-right: none
      summary: Check that the node is ready
      parameters:
        - { name: noleader, in: query, schema: { type: boolean }, description: 'Do not require a leader, because files are delivered without one' }
        - { $ref: '#/components/parameters/Node' }
      responses:
        '200':
          description: The node is ready
          content: { text/plain: { schema: { type: string } } }
        '503':
          description: 'The node is not ready. The body has the reason if the client has the right `read`. If forwarding fails, it is a problem document'
          content:
            text/plain: { schema: { type: string } }
            application/problem+json: { schema: { $ref: '#/components/schemas/Problem' } }
        default: { $ref: '#/components/responses/Problem' }
  /metrics:
    get:
      operationId: getMetrics
      tags: [node]
      x-right: read
      summary: Get the Prometheus metrics
      parameters:
        - { $ref: '#/components/parameters/Node' }
      responses:
        '200':
          description: The metrics in the text format, or in another format that the client requested
          content: { text/plain: { schema: { type: string } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/openapi.yaml:
    get:
      operationId: getOpenAPI
      tags: [node]
      x-right: read
      summary: Get this document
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
      summary: Get the node's identity and status
      parameters:
        - { $ref: '#/components/parameters/Node' }
      responses:
        '200':
          description: The node's status
          content: { application/json: { schema: { $ref: '#/components/schemas/Status' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/spools:
    get:
      operationId: listSpools
      tags: [node]
      x-right: read
      summary: List the node's outboxes and inboxes, in configuration order
      parameters:
        - { name: all, in: query, schema: { type: boolean }, description: Include the spools of all nodes }
        - { $ref: '#/components/parameters/Node' }
      responses:
        '200':
          description: The outboxes and inboxes
          content: { application/json: { schema: { $ref: '#/components/schemas/Spools' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/trace:
    get:
      operationId: traceFile
      tags: [network]
      x-right: read
      summary: Get a file's history and current location
      parameters:
        - { name: name, in: query, schema: { type: string }, description: 'The name, base name or id of the file, its absolute path in an outbox or inbox, or a pattern such as order-*.json. Required unless `latest` is set' }
        - { name: latest, in: query, schema: { type: boolean }, description: Return the latest events of all files }
        - { name: local, in: query, schema: { type: boolean }, description: Do not query other nodes }
        - { name: site, in: query, schema: { type: string }, description: Also query this site through its tunnel. The only site of a network is always queried }
        - { name: before, in: query, schema: { type: string, format: date-time }, description: 'Continue an incomplete search, with the latest `continue_before` of its nodes' }
      responses:
        '200':
          description: The steps, and the nodes that were queried
          content: { application/json: { schema: { $ref: '#/components/schemas/Trace' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/history:
    get:
      operationId: listDeliveries
      tags: [network]
      x-right: read
      summary: List the deliveries of all nodes, oldest first
      parameters:
        - { name: since, in: query, schema: { type: string, format: date-time }, description: Only deliveries at or after this time }
        - { name: until, in: query, schema: { type: string, format: date-time }, description: Only deliveries before this time }
        - { name: match, in: query, schema: { type: string }, description: 'A pattern for the file name, such as *.csv' }
        - { name: cluster, in: query, schema: { type: string }, description: Only deliveries to this cluster }
        - { name: to, in: query, schema: { type: string }, description: 'Only deliveries to this node. The value is a name, a pattern such as shop-*, a node id, a collector id or CLUSTER@NODE' }
        - { name: outcome, in: query, schema: { type: string, enum: [pending, processed, failed, discarded, redelivered, unknown, any] }, description: Only deliveries of retained files with this outcome }
        - { name: site, in: query, schema: { type: string }, description: 'Also query these sites: up to 100 names or node ids, separated by commas. * stands for all sites with a collector. Without it, sites are queried only if at most 10 collect' }
        - { name: format, in: query, schema: { type: string, enum: [json, csv, excel], default: json }, description: 'The format of the response. `excel` is CSV with a byte order mark and further columns' }
      responses:
        '200':
          description: The deliveries, streamed. A CSV response has the number of nodes with a gap in the trailer Relay-History-Gaps.
          content:
            application/json: { schema: { $ref: '#/components/schemas/History' } }
            text/csv: { schema: { type: string } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/history/page:
    get:
      operationId: listOwnDeliveries
      tags: [node]
      x-right: read
      summary: List a page of the deliveries that this node has recorded
      parameters:
        - { name: since, in: query, schema: { type: string, format: date-time }, description: Only deliveries at or after this time }
        - { name: until, in: query, schema: { type: string, format: date-time }, description: Only deliveries before this time }
        - { name: match, in: query, schema: { type: string }, description: 'A pattern for the file name, such as *.csv' }
        - { name: cluster, in: query, schema: { type: string }, description: Only deliveries to this cluster }
        - { name: to, in: query, schema: { type: string }, description: 'Only deliveries to this node. The value is a name, a pattern such as shop-*, a node id, a collector id or CLUSTER@NODE' }
        - { name: outcome, in: query, schema: { type: string, enum: [pending, processed, failed, discarded, redelivered, unknown, any] }, description: Only deliveries of retained files with this outcome }
        - { name: after, in: query, schema: { type: string }, description: The field `next` of the previous page }
        - { name: limit, in: query, schema: { type: integer, minimum: 1, maximum: 2000, default: 2000 }, description: Maximum number of results }
        - { $ref: '#/components/parameters/Node' }
      responses:
        '200':
          description: The page
          content: { application/json: { schema: { $ref: '#/components/schemas/HistoryPage' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/resend:
    post:
      operationId: resendFiles
      tags: [node]
      x-right: operate
      summary: Send archived files again under their original names
      parameters:
        - { $ref: '#/components/parameters/Node' }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/Resend' } } }
      responses:
        '200':
          description: The number of files. With `progress`, one state per line.
          content:
            application/json: { schema: { $ref: '#/components/schemas/Resent' } }
            application/x-ndjson: { schema: { $ref: '#/components/schemas/Resent' } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/wait:
    post:
      operationId: waitForDelivery
      tags: [node]
      x-right: operate
      summary: Scan directories, and wait until their present files are delivered or left out
      description: With `verify` or `repair`, the node then compares each copied directory with its inboxes by SHA-256.
      parameters:
        - { $ref: '#/components/parameters/Node' }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/Wait' } } }
      responses:
        '200':
          description: One state per line, about once a second. The last state has `done`, unless the node stops.
          content:
            application/x-ndjson: { schema: { $ref: '#/components/schemas/Waited' } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/dead:
    get:
      operationId: listDeadFiles
      tags: [node]
      x-right: read
      summary: List dead letters by outbox, oldest first
      parameters:
        - { name: spool, in: query, schema: { type: string }, description: Name of the outbox or inbox }
        - { name: collector, in: query, schema: { type: string }, description: Name or id of the collector that rejected the files }
        - { name: cluster, in: query, schema: { type: string }, description: Cluster of that collector }
        - { name: code, in: query, schema: { type: string }, description: Error code of the dead letters }
        - { name: name, in: query, schema: { type: string }, description: 'A glob pattern for the file name, such as *.json' }
        - { name: after, in: query, schema: { type: string }, description: The field `next` of the previous page }
        - { name: before, in: query, schema: { type: string, format: date-time }, description: Only files that became dead letters before this time }
        - { name: limit, in: query, schema: { type: integer, minimum: 0, maximum: 10000, default: 10000 }, description: 'Maximum number of results. With 0, the files are only counted' }
        - { $ref: '#/components/parameters/Node' }
      responses:
        '200':
          description: One page of dead letters. Pass `next` as `after` to get the next page
          content: { application/json: { schema: { $ref: '#/components/schemas/DeadList' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/dead/retry:
    post:
      operationId: retryDeadFiles
      tags: [node]
      x-right: operate
      summary: Requeue all dead letters that match a filter
      parameters:
        - { $ref: '#/components/parameters/Node' }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/DeadFilter' } } }
      responses:
        '200':
          description: The files that were requeued or that failed
          content: { application/json: { schema: { $ref: '#/components/schemas/DeadChanged' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/dead/remove:
    post:
      operationId: removeDeadFiles
      tags: [node]
      x-right: operate
      summary: Permanently delete all dead letters that match a filter
      parameters:
        - { $ref: '#/components/parameters/Node' }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/DeadFilter' } } }
      responses:
        '200':
          description: The files that were deleted or that failed
          content: { application/json: { schema: { $ref: '#/components/schemas/DeadChanged' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/dead/{id}:
    delete:
      operationId: removeDeadFile
      tags: [node]
      x-right: operate
      summary: Permanently delete one dead letter
      parameters:
        - { name: id, in: path, required: true, schema: { type: string }, description: Id of the dead letter }
        - { $ref: '#/components/parameters/Node' }
      responses:
        '204': { description: The dead letter was deleted }
        default: { $ref: '#/components/responses/Problem' }
  /v1/dead/{id}/retry:
    post:
      operationId: retryDeadFile
      tags: [node]
      x-right: operate
      summary: Requeue one dead letter
      parameters:
        - { name: id, in: path, required: true, schema: { type: string }, description: Id of the dead letter }
        - { $ref: '#/components/parameters/Node' }
      responses:
        '204': { description: The dead letter was requeued }
        default: { $ref: '#/components/responses/Problem' }
  /v1/reload:
    post:
      operationId: reload
      tags: [node]
      x-right: operate
      summary: Reload the configuration file and apply the settings that need no restart
      parameters:
        - { $ref: '#/components/parameters/Node' }
      requestBody:
        required: false
        content: { application/json: { schema: { $ref: '#/components/schemas/ReloadRequest' } } }
      responses:
        '200':
          description: The settings that changed
          content: { application/json: { schema: { $ref: '#/components/schemas/Reloaded' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/pause:
    post:
      operationId: pause
      tags: [node]
      x-right: operate
      summary: Pause deliveries for an outbox, a queue or a collector. On the collector's own node, that stops all senders
      parameters:
        - { $ref: '#/components/parameters/Node' }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/PauseChange' } } }
      responses:
        '200':
          description: The pause, which survives a restart
          content: { application/json: { schema: { $ref: '#/components/schemas/Paused' } } }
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
        '204': { description: The pause has ended }
        default: { $ref: '#/components/responses/Problem' }
  /v1/activity:
    get:
      operationId: getActivity
      tags: [node]
      x-right: read
      summary: Get the node's traffic in the last hour, and its current rates
      parameters:
        - { $ref: '#/components/parameters/Node' }
      responses:
        '200':
          description: The traffic
          content: { application/json: { schema: { $ref: '#/components/schemas/Activity' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/problems:
    get:
      operationId: listProblems
      tags: [node]
      x-right: read
      summary: List the problems of the node, and on a member those of the network
      parameters:
        - { name: all, in: query, schema: { type: boolean }, description: 'Include the problems of all nodes, and list the nodes. A site rejects it' }
        - { $ref: '#/components/parameters/Node' }
      responses:
        '200':
          description: The problems
          content: { application/json: { schema: { $ref: '#/components/schemas/ProblemList' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/failed:
    get:
      operationId: listFailedFiles
      tags: [node]
      x-right: read
      summary: List the node's retained files that have failed at their consumers, oldest first
      parameters:
        - { name: spool, in: query, schema: { type: string }, description: Name of the outbox }
        - { name: collector, in: query, schema: { type: string }, description: Name or id of the collector at which the files have failed }
        - { name: cluster, in: query, schema: { type: string }, description: Cluster of that collector }
        - { name: stage, in: query, schema: { type: string }, description: 'Cluster at which the jobs have failed, which may be a later stage' }
        - { name: code, in: query, schema: { type: string }, description: Error code of the dead letters }
        - { name: name, in: query, schema: { type: string }, description: 'A glob pattern for the file name, such as *.json' }
        - { name: after, in: query, schema: { type: string }, description: The field `next` of the previous page }
        - { name: before, in: query, schema: { type: string, format: date-time }, description: Only files that became dead letters before this time }
        - { name: limit, in: query, schema: { type: integer, minimum: 0, maximum: 10000, default: 10000 }, description: 'Maximum number of results. With 0, the files are only counted' }
        - { $ref: '#/components/parameters/Node' }
      responses:
        '200':
          description: One page of failed files. Pass `next` as `after` to get the next page
          content: { application/json: { schema: { $ref: '#/components/schemas/DeadList' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/failed/retry:
    post:
      operationId: retryFailedFiles
      tags: [node]
      x-right: operate
      summary: Have all failed files that match a filter processed again
      parameters:
        - { $ref: '#/components/parameters/Node' }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/DeadFilter' } } }
      responses:
        '200':
          description: The files that were requeued or that failed
          content: { application/json: { schema: { $ref: '#/components/schemas/DeadChanged' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/failed/remove:
    post:
      operationId: removeFailedFiles
      tags: [node]
      x-right: operate
      summary: Permanently delete all failed files that match a filter, and their dead letters
      parameters:
        - { $ref: '#/components/parameters/Node' }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/DeadFilter' } } }
      responses:
        '200':
          description: The files that were deleted or that failed
          content: { application/json: { schema: { $ref: '#/components/schemas/DeadChanged' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/jobs:
    get:
      operationId: listJobs
      tags: [node]
      x-right: read
      summary: Ask the workers for the node's running jobs
      parameters:
        - { name: timeout, in: query, schema: { type: string, default: 1.5s }, description: 'How long to wait for a worker, at most 10s' }
        - { $ref: '#/components/parameters/Node' }
      responses:
        '200':
          description: The running jobs, and the workers that have not responded. Only the scope admin gets `last_output`
          content: { application/json: { schema: { $ref: '#/components/schemas/JobList' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/stages:
    get:
      operationId: listStages
      tags: [network]
      x-right: read
      summary: List the stages of all pipelines, with the jobs of all members and sites
      parameters:
        - { name: timeout, in: query, schema: { type: string, default: 1.5s }, description: 'How long to wait for another node, at most 10s' }
      responses:
        '200':
          description: The stages, and the nodes that have not responded. A site rejects the request
          content: { application/json: { schema: { $ref: '#/components/schemas/StageList' } } }
        default: { $ref: '#/components/responses/Problem' }
    post:
      operationId: admitStage
      tags: [tokens]
      x-right: operate
      summary: Admit a worker on this member's machine, as `work --from` does
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/StageRequest' } } }
      responses:
        '200':
          description: The secret invitation, which does not expire. A repeated request returns the same token
          content: { application/json: { schema: { $ref: '#/components/schemas/SiteInvitation' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/queues:
    get:
      operationId: listQueues
      tags: [node]
      x-right: read
      summary: List the queues of the node's outboxes
      parameters:
        - { $ref: '#/components/parameters/Node' }
        - { name: queue, in: query, schema: { type: string }, description: 'Only the queue with this name, cluster or collector' }
        - { name: spool, in: query, schema: { type: string }, description: Only the queues of this outbox }
      responses:
        '200':
          description: The queues
          content: { application/json: { schema: { $ref: '#/components/schemas/QueueList' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/queues/move:
    post:
      operationId: moveQueue
      tags: [node]
      x-right: operate
      summary: Move the files of a queue to another queue, or route them again
      parameters:
        - { $ref: '#/components/parameters/Node' }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/QueueChange' } } }
      responses:
        '200':
          description: The number of files
          content: { application/json: { schema: { $ref: '#/components/schemas/QueueChanged' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/queues/skip:
    post:
      operationId: skipInQueue
      tags: [node]
      x-right: operate
      summary: Make the first file of an ordered queue a dead letter
      parameters:
        - { $ref: '#/components/parameters/Node' }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/QueueSkip' } } }
      responses:
        '200':
          description: The skipped file
          content: { application/json: { schema: { $ref: '#/components/schemas/QueueSkipped' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/queues/drop:
    post:
      operationId: dropQueue
      tags: [node]
      x-right: operate
      summary: Permanently delete the files of a queue
      parameters:
        - { $ref: '#/components/parameters/Node' }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/QueueChange' } } }
      responses:
        '200':
          description: The number of files
          content: { application/json: { schema: { $ref: '#/components/schemas/QueueChanged' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/queues/withdraw:
    post:
      operationId: withdrawJobs
      tags: [node]
      x-right: operate
      summary: Cancel the node's jobs for a cluster, also the jobs that wait at workers
      parameters:
        - { $ref: '#/components/parameters/Node' }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/Withdrawal' } } }
      responses:
        '200':
          description: The numbers of files that were discarded and that stay
          content: { application/json: { schema: { $ref: '#/components/schemas/Withdrawn' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/clusters:
    get:
      operationId: listClusters
      tags: [network]
      x-right: follow
      summary: Get the table of clusters and their collectors
      parameters:
        - { name: index, in: query, schema: { type: integer, format: int64, minimum: 0 }, description: Wait until the index of the table exceeds this value }
        - { name: wait, in: query, schema: { type: string, example: 60s }, description: 'Maximum time to wait, up to 5m' }
        - { name: consistent, in: query, schema: { type: boolean }, description: Include every change that was acknowledged before this request }
        - { name: site, in: query, schema: { type: string }, description: 'Id of the calling client node. In a cluster to which its token may not send, it gets only its own collectors' }
        - { name: network, in: query, schema: { type: string }, description: 'Id of the network of the calling client node. A member of another network responds with wrong-network if the node has a token' }
      responses:
        '200':
          description: The table, limited to the clusters that the token may see
          headers:
            Relay-Index: { $ref: '#/components/headers/Relay-Index' }
            Relay-Tag: { schema: { type: string }, description: 'A digest of the body, for `POST /v1/watch`. Static networks omit it' }
          content: { application/json: { schema: { $ref: '#/components/schemas/Clusters' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/watch:
    post:
      operationId: watchClusters
      tags: [network]
      x-right: follow
      summary: Send heartbeats and wait for a change of the table, in few bytes. Client nodes use this request
      parameters:
        - { name: index, in: query, schema: { type: integer, format: int64, minimum: 0 }, description: Index of the caller's table. A node with an older table records no heartbeats }
        - { name: tag, in: query, schema: { type: string }, description: The `Relay-Tag` of the caller's table }
        - { name: wait, in: query, schema: { type: string, example: 60s }, description: 'Maximum time to wait, up to 5m' }
        - { name: alive, in: query, schema: { type: string }, description: 'Up to 100 ids of registered collectors of the calling client node, separated by commas. Each needs the same rights as its registration' }
        - { name: every, in: query, schema: { type: string, example: 60s }, description: The heartbeat interval of these collectors and of the site }
        - { name: site, in: query, schema: { type: string }, description: 'Id of the calling client node, as in `GET /v1/clusters`. The request then ignores changes that the node cannot see, and the response may be a difference' }
        - { name: report, in: query, schema: { type: string }, description: 'Identifies the current report of the site. The caller must present the certificate of that node. Without `Accept-Encoding`, a large response is then compressed with gzip' }
      requestBody:
        description: The report, if it has changed or the member has asked for it
        content: { application/json: { schema: { $ref: '#/components/schemas/SiteReport' } } }
      responses:
        '200':
          description: The table, which differs from the caller's
          headers:
            Relay-Index: { $ref: '#/components/headers/Relay-Index' }
            Relay-Tag: { schema: { type: string }, description: A digest of the resulting table }
            Relay-Report: { schema: { type: string }, description: Present if the next request must have the report }
          content: { application/json: { schema: { $ref: '#/components/schemas/TableChange' } } }
        '204':
          description: The table has not changed
          headers:
            Relay-Index: { schema: { type: integer, format: int64 }, description: 'With `site`, the index of the table if it differs from `index`' }
            Relay-Report: { schema: { type: string }, description: Present if the next request must have the report }
        default: { $ref: '#/components/responses/Problem' }
  /v1/clusters/{name}:
    get:
      operationId: getCluster
      tags: [network]
      x-right: follow
      summary: Get one cluster
      parameters:
        - { name: name, in: path, required: true, schema: { type: string }, description: Name of the cluster }
      responses:
        '200':
          description: The cluster. For its backlog, a member waits up to 4 s for the other members.
          headers: { Relay-Index: { $ref: '#/components/headers/Relay-Index' } }
          content: { application/json: { schema: { $ref: '#/components/schemas/ClusterWithBacklog' } } }
        default: { $ref: '#/components/responses/Problem' }
    put:
      operationId: putCluster
      tags: [network]
      x-right: operate
      summary: Create or update a cluster
      parameters:
        - { name: name, in: path, required: true, schema: { type: string }, description: Name of the cluster }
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
        - { name: name, in: path, required: true, schema: { type: string }, description: Name of the cluster }
      responses:
        '204': { $ref: '#/components/responses/Changed' }
        default: { $ref: '#/components/responses/Problem' }
  /v1/clusters/{name}/collectors/{id}:
    get:
      operationId: getCollector
      tags: [network]
      x-right: read
      summary: Get one collector
      parameters:
        - { $ref: '#/components/parameters/ClusterOfCollector' }
        - { $ref: '#/components/parameters/Collector' }
      responses:
        '200':
          description: The collector
          headers: { Relay-Index: { $ref: '#/components/headers/Relay-Index' } }
          content: { application/json: { schema: { $ref: '#/components/schemas/NamedCollector' } } }
        default: { $ref: '#/components/responses/Problem' }
    put:
      operationId: putCollector
      tags: [network]
      x-right: collect
      summary: Register a collector. For an external collector, this request is also the heartbeat
      parameters:
        - { name: name, in: path, required: true, schema: { type: string }, description: Name of the cluster }
        - { name: id, in: path, required: true, schema: { type: string }, description: 'Id of the collector, or CLUSTER@NODE for a registered collector' }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/CollectorChange' } } }
      responses:
        '200':
          description: The collector's id and port
          headers: { Relay-Index: { $ref: '#/components/headers/Relay-Index' } }
          content: { application/json: { schema: { $ref: '#/components/schemas/Registered' } } }
        default: { $ref: '#/components/responses/Problem' }
    delete:
      operationId: deleteCollector
      tags: [network]
      x-right: collect
      summary: Remove a collector from the table. Its queued files are kept
      parameters:
        - { $ref: '#/components/parameters/ClusterOfCollector' }
        - { $ref: '#/components/parameters/Collector' }
      responses:
        '204':
          description: The collector was removed
          headers:
            Relay-Index: { $ref: '#/components/headers/Relay-Index' }
            Relay-Warning: { description: Set if the collector may be running and would then register again, schema: { type: string } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/clusters/{name}/inheritance:
    get:
      operationId: getInheritance
      tags: [internal]
      x-right: collect
      summary: List the collectors of the calling site's former devices, which its new device may take over
      parameters:
        - { name: name, in: path, required: true, schema: { type: string }, description: Name of the cluster }
      responses:
        '200':
          description: The collectors
          content: { application/json: { schema: { $ref: '#/components/schemas/Inheritance' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/clusters/{name}/collectors/{id}/drain:
    post:
      operationId: drainCollector
      tags: [network]
      x-right: operate
      summary: Stop assigning new files to a collector
      parameters:
        - { $ref: '#/components/parameters/ClusterOfCollector' }
        - { $ref: '#/components/parameters/Collector' }
        - { name: undo, in: query, schema: { type: boolean }, description: End the drain }
      responses:
        '204': { $ref: '#/components/responses/Changed' }
        default: { $ref: '#/components/responses/Problem' }
  /v1/members:
    get:
      operationId: listMembers
      tags: [network]
      x-right: read
      summary: List the members of the network
      responses:
        '200':
          description: The members
          content: { application/json: { schema: { $ref: '#/components/schemas/Members' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/members/{node}:
    get:
      operationId: getMember
      tags: [network]
      x-right: read
      summary: Get one member
      parameters:
        - { name: node, in: path, required: true, schema: { type: string }, description: Name or id of the member }
      responses:
        '200':
          description: The member
          content: { application/json: { schema: { $ref: '#/components/schemas/Member' } } }
        default: { $ref: '#/components/responses/Problem' }
    delete:
      operationId: removeMember
      tags: [network]
      x-right: operate
      summary: Permanently remove a failed member
      parameters:
        - { name: node, in: path, required: true, schema: { type: string }, description: Name or id of the member }
      responses:
        '204':
          description: The member was removed
          headers:
            Relay-Index: { $ref: '#/components/headers/Relay-Index' }
            Relay-Warning: { description: Says that unfinished files in its inboxes may be lost, schema: { type: string } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/sites:
    get:
      operationId: listSites
      tags: [network]
      x-right: read
      summary: List the sites, which are the client nodes of the network
      responses:
        '200':
          description: The sites, as of their last reports
          content: { application/json: { schema: { $ref: '#/components/schemas/SiteList' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/sites/{site}:
    delete:
      operationId: removeSite
      tags: [network]
      x-right: operate
      summary: Remove a retired site and its collectors
      parameters:
        - { name: site, in: path, required: true, schema: { type: string }, description: Name or node id of the site }
        - { name: force, in: query, schema: { type: boolean }, description: Remove the site although it is not silent yet }
      responses:
        '204': { $ref: '#/components/responses/Changed' }
        default: { $ref: '#/components/responses/Problem' }
  /v1/sites/rights:
    post:
      operationId: setSites
      tags: [network]
      x-right: operate
      summary: Change what sites may send and collect, and whether their tokens renew themselves
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/SiteChange' } } }
      responses:
        '200':
          description: The effect on each matching site
          content: { application/json: { schema: { $ref: '#/components/schemas/SitesChanged' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/internal/grants:
    post:
      operationId: noteGrants
      tags: [internal]
      x-right: member
      summary: Store the rights of sites that another node has changed
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/GrantList' } } }
      responses:
        '204': { $ref: '#/components/responses/Changed' }
        default: { $ref: '#/components/responses/Problem' }
  /v1/sites/revoke:
    post:
      operationId: revokeSites
      tags: [network]
      x-right: operate
      summary: Revoke all tokens of sites. Their collectors stay in the table, so their files wait
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/SiteRevocation' } } }
      responses:
        '200':
          description: The sites
          content: { application/json: { schema: { $ref: '#/components/schemas/RevokedSites' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/sites/adopt:
    post:
      operationId: adoptSites
      tags: [network]
      x-right: operate
      summary: Continue the network of a lost member, and record the tokens of its sites
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/SiteAdoption' } } }
      responses:
        '200':
          description: The network and the sites
          content: { application/json: { schema: { $ref: '#/components/schemas/AdoptedSites' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/sites/{site}/replace:
    post:
      operationId: replaceSite
      tags: [network]
      x-right: operate
      summary: Create the token for a site's new device, and revoke all other tokens of the site
      parameters:
        - { name: site, in: path, required: true, schema: { type: string }, description: Name or node id of the site }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/SiteReplacement' } } }
      responses:
        '200':
          description: The old device and the new token
          content: { application/json: { schema: { $ref: '#/components/schemas/ReplacedSite' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/sites/{site}/drain:
    post:
      operationId: drainSite
      tags: [internal]
      x-right: follow
      summary: Drain the collectors of the calling client node. The caller must present the certificate of that node
      parameters:
        - { name: site, in: path, required: true, schema: { type: string }, description: Node id of the site }
        - { name: undo, in: query, schema: { type: boolean }, description: End the drain }
      responses:
        '204': { $ref: '#/components/responses/Changed' }
        default: { $ref: '#/components/responses/Problem' }
  /v1/sites/{site}/leave:
    post:
      operationId: leaveSites
      tags: [internal]
      x-right: follow
      summary: Remove the calling client node from the list of sites. The caller must present the certificate of that node
      parameters:
        - { name: site, in: path, required: true, schema: { type: string }, description: Node id of the site }
      responses:
        '204': { $ref: '#/components/responses/Changed' }
        default: { $ref: '#/components/responses/Problem' }
  /v1/sites/{site}/first:
    get:
      operationId: getFirstDevice
      tags: [internal]
      x-right: follow
      summary: Say whether the caller is the first machine that has run under the name of its site
      parameters:
        - { name: site, in: path, required: true, schema: { type: string }, description: Node id of the site }
      responses:
        '200':
          description: The result
          content: { application/json: { schema: { $ref: '#/components/schemas/FirstDevice' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/tunnel:
    get:
      operationId: parkTunnel
      tags: [internal]
      x-right: follow
      summary: "Leave a connection with a gateway. The request needs `Upgrade: bucket-relay-tunnel` and the certificate of the site"
      parameters:
        - { name: node, in: query, required: true, schema: { type: string }, description: Node id of the site }
        - { name: every, in: query, required: true, schema: { type: string }, description: "Interval between the site's pings, from 1s to 5m" }
        - { name: rtt, in: query, schema: { type: string }, description: Round trip that the site has measured }
      responses:
        '101': { description: The connection waits for a caller }
        default: { $ref: '#/components/responses/Problem' }
  /v1/tunnel/{address}:
    get:
      operationId: connectTunnel
      tags: [internal]
      x-right: follow
      summary: "Connect to a collector through a gateway. The request needs `Upgrade: bucket-relay-tunnel` and the right to send to the collector's cluster"
      parameters:
        - { name: address, in: path, required: true, schema: { type: string }, description: Host and port of the collector in the table }
        - { name: local, in: query, schema: { type: boolean }, description: Do not pass the request to another gateway }
        - { name: Relay-Encryption, in: header, schema: { type: string, enum: [outer] }, description: "Offer to omit the TLS handshake with the collector. The gateway accepts by repeating the header, if it has the collector and has verified the caller's certificate" }
      responses:
        '101': { description: The connection leads to the collector }
        default: { $ref: '#/components/responses/Problem' }
  /v1/tunnels:
    get:
      operationId: listTunnels
      tags: [network]
      x-right: read
      summary: List the sites that have a tunnel to this member
      parameters:
        - { name: version, in: query, schema: { type: string }, description: Version of an earlier response }
        - { $ref: '#/components/parameters/Node' }
      responses:
        '200':
          description: The node ids of the sites
          content: { application/json: { schema: { $ref: '#/components/schemas/Tunnels' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/tunnels/{node}:
    get:
      operationId: countParked
      tags: [internal]
      x-right: read
      summary: Count the unused connections that a site has opened to this member
      parameters:
        - { name: node, in: path, required: true, schema: { type: string }, description: Node id of the site }
        - { name: via, in: query, schema: { type: string }, description: Host and port that the site has dialed }
      responses:
        '200':
          description: The number of connections
          content: { application/json: { schema: { $ref: '#/components/schemas/Parked' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/reach/{address}:
    get:
      operationId: testReach
      tags: [internal]
      x-right: follow
      summary: Test whether this member can connect to a collector of the calling client node
      parameters:
        - { name: address, in: path, required: true, schema: { type: string }, description: Host and port of the collector in the table }
      responses:
        '200':
          description: The result of the test
          content: { application/json: { schema: { $ref: '#/components/schemas/Reach' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/health:
    get:
      operationId: getHealth
      tags: [network]
      x-right: read
      summary: Get the health of the network
      responses:
        '200':
          description: The health of the network and of each member
          content: { application/json: { schema: { $ref: '#/components/schemas/Health' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/snapshot:
    get:
      operationId: saveSnapshot
      tags: [network]
      x-right: read
      summary: Download a snapshot of the replicated state, including the table
      responses:
        '200':
          description: The snapshot. It is complete only if the response ends with its final chunk
          content: { application/octet-stream: { schema: { type: string, format: binary } } }
        default: { $ref: '#/components/responses/Problem' }
    put:
      operationId: restoreSnapshot
      tags: [network]
      x-right: operate
      summary: Replace the network's state with a snapshot
      parameters:
        - { name: force, in: query, schema: { type: boolean }, description: Accept a snapshot of another network }
      requestBody:
        required: true
        content: { application/octet-stream: { schema: { type: string, format: binary } } }
      responses:
        '204': { $ref: '#/components/responses/Changed' }
        default: { $ref: '#/components/responses/Problem' }
  /v1/backup:
    put:
      operationId: recordBackup
      tags: [network]
      x-right: operate
      summary: Record the content of this member's latest backup, so that it can report later changes
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/Backup' } } }
      responses:
        '204': { description: The backup is recorded }
        default: { $ref: '#/components/responses/Problem' }
  /v1/leader/transfer:
    post:
      operationId: transferLeadership
      tags: [network]
      x-right: operate
      summary: Transfer leadership to another node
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
      summary: Permanently remove this node from its network. The node then stops
      parameters:
        - { $ref: '#/components/parameters/Node' }
        - { name: force, in: query, schema: { type: boolean }, description: Leave although an inbox with the option worker has the only copy of a file }
      responses:
        '204':
          description: The node has left
          headers:
            Relay-Index: { $ref: '#/components/headers/Relay-Index' }
            Relay-Warning: { description: Set once for each inbox that keeps unfinished files or dead letters, schema: { type: string } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/rejoin:
    post:
      operationId: rejoinNetwork
      tags: [network]
      x-right: operate
      summary: Discard this member's raft log, and join the newer generation that it has met
      parameters:
        - { $ref: '#/components/parameters/Node' }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/RejoinRequest' } } }
      responses:
        '200':
          description: The revocations that hold, and the changes that are dropped
          content: { application/json: { schema: { $ref: '#/components/schemas/Rejoined' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/ca:
    get:
      operationId: getAuthorities
      tags: [tokens]
      x-right: none
      summary: Get the CA certificates of a network that has a network key
      responses:
        '200':
          description: The certificates in PEM format
          content: { application/x-pem-file: { schema: { type: string } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/invitations:
    post:
      operationId: inviteSite
      tags: [tokens]
      x-right: operate
      summary: Create the invitation for a new site or device, or for workers
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/InvitationRequest' } } }
      responses:
        '200':
          description: The secret invitation, which cannot be retrieved later
          content: { application/json: { schema: { $ref: '#/components/schemas/SiteInvitation' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/login-links:
    post:
      operationId: makeLoginLink
      tags: [tokens]
      x-right: read
      summary: Create a link that opens the web page once, with the rights of the caller's token
      parameters:
        - { name: invite, in: query, schema: { type: boolean }, description: Let the session invite sites. This needs the right operate }
      responses:
        '200':
          description: The secret code of the link
          content: { application/json: { schema: { $ref: '#/components/schemas/LoginLink' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/tokens:
    get:
      operationId: listTokens
      tags: [tokens]
      x-right: operate
      summary: List the token records
      responses:
        '200':
          description: The records, without the secret tokens
          content: { application/json: { schema: { $ref: '#/components/schemas/TokenList' } } }
        default: { $ref: '#/components/responses/Problem' }
    post:
      operationId: makeToken
      tags: [tokens]
      x-right: operate
      summary: Create a token
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/TokenRequest' } } }
      responses:
        '200':
          description: The record and the secret token. The secret cannot be retrieved later
          content: { application/json: { schema: { $ref: '#/components/schemas/Token' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/tokens/{id}:
    delete:
      operationId: revokeToken
      tags: [tokens]
      x-right: operate
      summary: Revoke a token on all nodes
      parameters:
        - { name: id, in: path, required: true, schema: { type: string }, description: Id of the token }
      responses:
        '204': { $ref: '#/components/responses/Changed' }
        default: { $ref: '#/components/responses/Problem' }
  /v1/keys/dependents:
    get:
      operationId: listKeyDependents
      tags: [network]
      x-right: read
      summary: List the sites and tokens that do not use the member's newest network key
      responses:
        '200':
          description: The sites and tokens
          content: { application/json: { schema: { $ref: '#/components/schemas/KeyDependents' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/keys/carry:
    post:
      operationId: carrySites
      tags: [network]
      x-right: operate
      summary: Approve devices for the newest network key, which must have signed the caller's token
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/KeyCarry' } } }
      responses:
        '200':
          description: The approved devices, and the others
          content: { application/json: { schema: { $ref: '#/components/schemas/KeyCarried' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/internal/approvals:
    post:
      operationId: putApprovals
      tags: [internal]
      x-right: member
      summary: Store the approvals of devices that another member has signed
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/ApprovalList' } } }
      responses:
        '204': { $ref: '#/components/responses/Changed' }
        default: { $ref: '#/components/responses/Problem' }
  /v1/internal/devices:
    post:
      operationId: putDevice
      tags: [internal]
      x-right: member
      summary: Store the node that another member has admitted for the token of a site
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/DevicePut' } } }
      responses:
        '204': { $ref: '#/components/responses/Changed' }
        default: { $ref: '#/components/responses/Problem' }
  /v1/certificate:
    post:
      operationId: certifyNode
      tags: [internal]
      x-right: follow
      summary: Issue a certificate for the public key of a client node
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/CertificateRequest' } } }
      responses:
        '200':
          description: The client node's credentials
          content: { application/json: { schema: { $ref: '#/components/schemas/Credentials' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/internal/tokens:
    post:
      operationId: noteToken
      tags: [internal]
      x-right: member
      summary: Store the record of a token that another node created
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/Token' } } }
      responses:
        '204': { $ref: '#/components/responses/Changed' }
        default: { $ref: '#/components/responses/Problem' }
  /v1/internal/sites:
    post:
      operationId: shareSites
      tags: [internal]
      x-right: member
      summary: Merge the records of sites that another member has
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/SiteRecords' } } }
      responses:
        '204': { description: The records are merged }
        default: { $ref: '#/components/responses/Problem' }
  /v1/internal/settings:
    get:
      operationId: getSharedSettings
      tags: [internal]
      x-right: member
      summary: Get the checksums of the settings that all members should share
      responses:
        '200':
          description: The checksums
          content: { application/json: { schema: { $ref: '#/components/schemas/SharedSettings' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/internal/notified:
    get:
      operationId: getNotified
      tags: [internal]
      x-right: member
      summary: Get the events about the network that a webhook has received
      parameters:
        - { name: webhook, in: query, description: A checksum of the webhook's URL, schema: { type: string } }
      responses:
        '200':
          description: The member's journal
          content: { application/json: { schema: { $ref: '#/components/schemas/Notified' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/internal/bootstrap-check:
    post:
      operationId: checkBootstrap
      tags: [internal]
      x-right: member
      summary: Ask whether this node agrees to bootstrap a network
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/Probe' } } }
      responses:
        '200':
          description: The node's decision
          content: { application/json: { schema: { $ref: '#/components/schemas/ProbeAnswer' } } }
        default: { $ref: '#/components/responses/Problem' }
  /v1/internal/generation:
    post:
      operationId: exchangeGenerations
      tags: [internal]
      x-right: member
      summary: Tell this node the caller's generation of the network, and ask for its generation
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/GenerationNotice' } } }
      responses:
        '200':
          description: The node's generation
          content: { application/json: { schema: { $ref: '#/components/schemas/GenerationNotice' } } }
        default: { $ref: '#/components/responses/Problem' }
  /register:
    get:
      operationId: registerOriginal
      tags: [original]
      x-right: original
      summary: Register a collector with the protocol of bucket-relay for Node.js
      parameters:
        - { name: cluster, in: query, required: true, schema: { type: string }, description: Name of the cluster }
        - { name: id, in: query, schema: { type: string }, description: Id of the collector. Omit it to have an id assigned }
        - { name: address, in: query, schema: { type: string }, description: Address at which uploaders reach the collector. The default is the address of the caller }
        - { name: port, in: query, schema: { type: integer }, description: Port of the collector. Omit it to have a port assigned }
      responses:
        '200':
          description: The collector's id and port
          headers: { Relay-Index: { $ref: '#/components/headers/Relay-Index' } }
          content: { application/json: { schema: { $ref: '#/components/schemas/OriginalRegistered' } } }
        default: { $ref: '#/components/responses/Problem' }
  /remove:
    get:
      operationId: removeOriginal
      tags: [original]
      x-right: original
      summary: Remove a collector with the protocol of bucket-relay for Node.js
      parameters:
        - { name: id, in: query, required: true, schema: { type: string }, description: Id of the collector }
      responses:
        '200':
          description: The collector was removed
          headers: { Relay-Index: { $ref: '#/components/headers/Relay-Index' } }
          content: { application/json: { schema: { $ref: '#/components/schemas/OriginalRemoved' } } }
        default: { $ref: '#/components/responses/Problem' }
  /clusters:
    get:
      operationId: listOriginalClusters
      tags: [original]
      x-right: follow
      summary: Get the table in the format of bucket-relay for Node.js
      responses:
        '200':
          description: The clusters, each with its collectors by id
          headers: { Relay-Index: { $ref: '#/components/headers/Relay-Index' } }
          content: { application/json: { schema: { $ref: '#/components/schemas/OriginalClusters' } } }
        default: { $ref: '#/components/responses/Problem' }
  /:
    servers:
      - url: '{scheme}://{host}:{port}'
        description: The port of a collector, as listed in the table
        variables:
          scheme: { default: http, enum: [http, https] }
          host: { default: 127.0.0.1 }
          port: { default: '10100' }
    get:
      operationId: describeCollector
      tags: [files]
      x-right: deliver
      summary: Identify the collector
      parameters:
        - { $ref: '#/components/parameters/Relay-To' }
      responses:
        '200':
          description: One line of text
          content: { text/plain: { schema: { type: string } } }
        default: { $ref: '#/components/responses/Problem' }
    post:
      operationId: deliverBatch
      tags: [files]
      x-right: deliver
      summary: Deliver up to 1024 small files
      parameters:
        - { $ref: '#/components/parameters/Relay-In-Order' }
        - { $ref: '#/components/parameters/Relay-After' }
        - { $ref: '#/components/parameters/Relay-Cluster' }
        - { $ref: '#/components/parameters/Relay-To' }
        - { $ref: '#/components/parameters/Relay-Sender' }
      requestBody:
        required: true
        description: Uploaders use the compact format if a response lists it in `Accept-Post`. The Go package `httpapi/transfer` documents that format and its response
        content:
          multipart/mixed: { schema: { type: string, format: binary } }
          application/vnd.bucket-relay.batch: { schema: { type: string, format: binary } }
      responses:
        '200':
          description: 'One line per part, in order: a `Receipt` with an additional field `status`, or a `Problem`. Parts without a line were not published. A compact batch gets a compact response'
          headers: { Relay-Acknowledge: { $ref: '#/components/headers/Relay-Acknowledge' }, Relay-Worker: { $ref: '#/components/headers/Relay-Worker' } }
          content:
            application/x-ndjson: { schema: { type: string } }
            application/vnd.bucket-relay.results: { schema: { type: string } }
        default: { $ref: '#/components/responses/Problem' }
  /{name}:
    servers:
      - url: '{scheme}://{host}:{port}'
        description: The port of a collector, as listed in the table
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
        - { $ref: '#/components/parameters/Relay-File-Seed' }
        - { $ref: '#/components/parameters/Relay-Run' }
        - { $ref: '#/components/parameters/Relay-Hops' }
        - { $ref: '#/components/parameters/Relay-Sender' }
        - { $ref: '#/components/parameters/Relay-Settled' }
        - { $ref: '#/components/parameters/Relay-Possible-Duplicate' }
        - { $ref: '#/components/parameters/Relay-Executable' }
        - { $ref: '#/components/parameters/Relay-In-Order' }
        - { $ref: '#/components/parameters/Relay-After' }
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
          description: The file is in the inbox, on stable storage
          headers: { Relay-Acknowledge: { $ref: '#/components/headers/Relay-Acknowledge' }, Relay-Worker: { $ref: '#/components/headers/Relay-Worker' } }
          content: { application/json: { schema: { $ref: '#/components/schemas/Receipt' } } }
        '200':
          description: An earlier request delivered the file. The response repeats its receipt
          headers: { Relay-Acknowledge: { $ref: '#/components/headers/Relay-Acknowledge' }, Relay-Worker: { $ref: '#/components/headers/Relay-Worker' } }
          content: { application/json: { schema: { $ref: '#/components/schemas/Receipt' } } }
        '204': { $ref: '#/components/responses/Partial' }
        default: { $ref: '#/components/responses/Problem' }
    patch:
      operationId: continueFile
      tags: [files]
      x-right: deliver
      summary: Resume an upload with the rest of the file, or with its next part
      parameters:
        - { $ref: '#/components/parameters/Name' }
        - { $ref: '#/components/parameters/Idempotency-Key' }
        - { $ref: '#/components/parameters/Repr-Digest' }
        - { $ref: '#/components/parameters/Relay-Mtime' }
        - { $ref: '#/components/parameters/Relay-Cluster' }
        - { $ref: '#/components/parameters/Relay-File-Seed' }
        - { $ref: '#/components/parameters/Relay-Run' }
        - { $ref: '#/components/parameters/Relay-Hops' }
        - { $ref: '#/components/parameters/Relay-Sender' }
        - { $ref: '#/components/parameters/Relay-Settled' }
        - { $ref: '#/components/parameters/Relay-Possible-Duplicate' }
        - { $ref: '#/components/parameters/Relay-Executable' }
        - { $ref: '#/components/parameters/Relay-In-Order' }
        - { $ref: '#/components/parameters/Relay-After' }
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
          description: The file is in the inbox, on stable storage
          headers: { Relay-Acknowledge: { $ref: '#/components/headers/Relay-Acknowledge' }, Relay-Worker: { $ref: '#/components/headers/Relay-Worker' } }
          content: { application/json: { schema: { $ref: '#/components/schemas/Receipt' } } }
        '200':
          description: An earlier request delivered the file. The response repeats its receipt
          headers: { Relay-Acknowledge: { $ref: '#/components/headers/Relay-Acknowledge' }, Relay-Worker: { $ref: '#/components/headers/Relay-Worker' } }
          content: { application/json: { schema: { $ref: '#/components/schemas/Receipt' } } }
        '204': { $ref: '#/components/responses/Partial' }
        default: { $ref: '#/components/responses/Problem' }
    head:
      operationId: getProgress
      tags: [files]
      x-right: deliver
      summary: Get the offset of an interrupted upload
      parameters:
        - { $ref: '#/components/parameters/Name' }
        - { $ref: '#/components/parameters/Idempotency-Key' }
        - { $ref: '#/components/parameters/Relay-Cluster' }
        - { $ref: '#/components/parameters/Relay-Settled' }
        - { $ref: '#/components/parameters/Relay-To' }
      responses:
        '200':
          description: The file is published
          headers:
            Upload-Complete: { $ref: '#/components/headers/Upload-Complete' }
            Relay-Acknowledge: { $ref: '#/components/headers/Relay-Acknowledge' }
            Relay-Worker: { $ref: '#/components/headers/Relay-Worker' }
        '204': { $ref: '#/components/responses/Partial' }
        default: { $ref: '#/components/responses/Problem' }
components:
  securitySchemes:
    token: { type: http, scheme: bearer, description: The token }
    password: { type: http, scheme: basic, description: 'Any user name, with the token as the password' }
  headers:
    Relay-Index:
      description: The index of the returned table, or of the first table that includes the change
      schema: { type: integer, format: int64 }
    Relay-Acknowledge: { description: 'Present if the collector has `acknowledge: processed`. The sender can then query the state of the file with the method `RELAY-ASK`, which the Go package `httpapi/transfer` documents', schema: { type: string, example: processed } }
    Relay-Worker: { description: 'The load of a worker. An outbox can recall its unread files from such a collector with `RELAY-ASK`', schema: { type: string, example: 'unread=12, running=1, finished=340, stopped=0, state=working' } }
    Upload-Offset: { description: The number of bytes that the collector has stored, schema: { type: integer, format: int64 } }
    Upload-Complete: { description: '`?1` when the file is published, `?0` otherwise', schema: { type: string, example: '?1' } }
    Upload-Length: { description: 'The size of the whole file, if known', schema: { type: integer, format: int64 } }
  parameters:
    Node: { name: node, in: query, schema: { type: string }, description: 'Name or id of the node to forward the request to. The default is this node. Forwarding needs at least the right `read`' }
    ClusterOfCollector: { name: name, in: path, required: true, schema: { type: string }, description: 'Name of the cluster, or `-` for any cluster' }
    Collector: { name: id, in: path, required: true, schema: { type: string }, description: 'Name or id of the collector, such as `work@n2` or `n2`. A name needs the right `read`' }
    Name:
      { name: name, in: path, required: true, schema: { type: string }, description: 'The percent-encoded file name, at most 255 bytes (1,024 with directories). Only collectors with `subdirectories: true` accept `/` as a directory separator. Their responses have `Relay-Subdirectories: ?1`' }
    Idempotency-Key:
      name: Idempotency-Key
      in: header
      schema: { type: string, example: '"order-4711"' }
      description: Identifies the file with 1 to 128 printable ASCII characters in quotes. A repeated request does not publish the file again, and gets 422 `digest-conflict` if its name or content differs. Idempotency keys are scoped to the token
    Repr-Digest:
      { name: Repr-Digest, in: header, schema: { type: string, example: 'sha-256=:LPJNul+wow4m6DsqxbninhsWHlwfp0JecwQzYpOLmCQ=:' }, description: The SHA-256 of the whole file. The collector rejects a file whose checksum differs }
    Relay-Mtime: { name: Relay-Mtime, in: header, schema: { type: string, format: date-time }, description: The modification time of the file }
    Relay-Cluster: { name: Relay-Cluster, in: header, schema: { type: string }, description: The destination cluster. A collector of another cluster rejects the request }
    Relay-Sender: { name: Relay-Sender, in: header, schema: { type: string }, description: 'The name of the sender, for by_sender and RELAY_SENDER. It counts only from a member, or in a network without a network key.' }
    Relay-File-Seed: { name: Relay-File-Seed, in: header, schema: { type: string }, description: 'The value from which the inbox derives the file id. The output of a worker has 32 lower-case hexadecimal digits, and a file that an operator has moved between workers has its first idempotency key' }
    Relay-Run: { name: Relay-Run, in: header, schema: { type: string }, description: 'The input, version and run of a result. Only outboxes send it. A run that names a pool counts only from a sender that may collect for that pool' }
    Relay-Hops: { name: Relay-Hops, in: header, schema: { type: string }, description: 'The ids of the nodes that the file has passed through, separated by commas' }
    Relay-Settled: { name: Relay-Settled, in: header, schema: { type: string }, description: 'The watermark up to which all files of an outbox are settled. Only uploaders send it' }
    Relay-Possible-Duplicate: { name: Relay-Possible-Duplicate, in: header, schema: { type: string, example: '?1' }, description: 'Another collector may have published the file too. The collector records the flag with the file' }
    Relay-Executable: { name: Relay-Executable, in: header, schema: { type: string, example: '?1' }, description: 'The readers of the file may execute it. Only a collector with `tree: true` accepts such a file' }
    Relay-In-Order: { name: Relay-In-Order, in: header, schema: { type: string, example: '?1' }, description: 'The first part of a batch that fails ends the batch, and the later parts get the code `behind`. A collector that supports this repeats the header in its response, also for a single file' }
    Relay-After: { name: Relay-After, in: header, schema: { type: string, example: '"order-4710"' }, description: 'The idempotency key of an earlier file. A collector that has no record of that file rejects the request with 409 `after-unknown`' }
    Relay-To: { name: Relay-To, in: header, schema: { type: string }, description: '`<network id>/<collector id>`. Any other collector rejects the request' }
    Relay-Digest-Follows: { name: Relay-Digest-Follows, in: header, schema: { type: string, example: '?1' }, description: '`Repr-Digest` is sent as a trailer' }
    Upload-Offset: { name: Upload-Offset, in: header, schema: { type: integer, format: int64 }, description: The offset in the file at which the body begins. It must be 0 for `PUT` }
    Upload-Length: { name: Upload-Length, in: header, schema: { type: integer, format: int64 }, description: The size of the whole file }
    Upload-Complete: { name: Upload-Complete, in: header, schema: { type: string, example: '?1' }, description: '`?0` if more of the file follows in a later request' }
  responses:
    Problem:
      description: The request was rejected or failed. The field `code` identifies the cause
      headers:
        Retry-After: { description: Seconds to wait before a retry, schema: { type: integer } }
      content: { application/problem+json: { schema: { $ref: '#/components/schemas/Problem' } } }
    Changed:
      description: The change was made
      headers: { Relay-Index: { $ref: '#/components/headers/Relay-Index' } }
    Partial:
      description: The collector has stored a part of the file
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
        superseded: { type: boolean, description: the inbox has kept a newer version instead of this file }
        harmless: { type: boolean, description: 'that version has the same content, or comes from the same outbox' }
        winner: { type: string, description: 'the sender of that version, unless it is harmless' }
        beside: { type: string, description: 'a copied file has met another file under its name, and one of the two has received this numbered name' }
        settled: { type: boolean, description: 'the file was delivered long ago, and the collector only knows its id' }
    Credentials:
      description: The certificate of a client node, and the public parts of the network keys.
      type: object
      required: [certificate, keys]
      properties:
        certificate: { type: array, items: { type: string, format: byte }, description: 'DER, the leaf first' }
        keys: { type: array, items: { $ref: '#/components/schemas/PublicKey' } }
        token: { type: string, description: "The site's next token, if one is due" }
        has_lost_changes: { type: boolean, description: "The site's token has changes of its rights that the network lacks" }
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
    Account:
      description: 'Says what has become of the entries of an outbox or a copied directory, as of the last scan. Each entry is delivered, to go, failed or left out. A directory is an entry only if it is empty or is not entered.'
      type: object
      required: [delivered, to_go, failed, left_out, delivered_bytes, to_go_bytes]
      properties:
        delivered: { type: integer, description: 'Counts the files with a receipt from every inbox that was due to get them. For a copied directory, these are present files in their present versions. For an outbox, the count begins when it is opened.' }
        to_go: { type: integer, description: 'files that are being written, wait or are being sent' }
        failed: { type: integer, description: 'dead letters, and entries that cannot be sent as they are' }
        left_out: { type: integer, description: 'entries that are not meant to be sent' }
        directories: { type: integer, description: 'Counts the empty directories of a tree among the delivered, to-go and failed files.' }
        delivered_bytes: { type: integer, format: int64 }
        to_go_bytes: { type: integer, format: int64, description: 'an estimate for an outbox that was opened with a large backlog' }
        sent_bytes: { type: integer, format: int64, description: 'the part of `to_go_bytes` that has left in running uploads' }
        bytes_per_s: { type: integer, format: int64, description: 'over the last 30 seconds, before compression; omitted while nothing moves' }
        left_s: { type: number, description: 'the time that the files to go need at that speed, unless they are jobs' }
        counting: { type: boolean, description: 'Set while the directory may have more entries, because a scan has not ended or cannot see all of them.' }
        jobs: { $ref: '#/components/schemas/Jobs' }
        kept_both: { $ref: '#/components/schemas/KeptBoth' }
    Activity:
      description: 'The response to GET /v1/activity: the node''s traffic in the last hour. The node keeps it in memory, so it starts empty after a restart.'
      type: object
      required: [time, step_s, samples, rates, senders]
      properties:
        time: { type: string, format: date-time, description: 'when the response was made, by the node''s clock' }
        step_s: { type: integer, description: 'length of an interval in seconds' }
        samples: { type: array, items: { $ref: '#/components/schemas/ActivitySample' }, description: 'oldest first; the last interval may be incomplete' }
        rates: { type: array, items: { $ref: '#/components/schemas/ActivityRate' }, description: 'only for routes that carried files in the last minute' }
        senders: { type: array, items: { $ref: '#/components/schemas/SenderRate' }, description: 'Divides the rates of the inboxes by sender.' }
        speed: { $ref: '#/components/schemas/Speed' }
    ActivityRate:
      description: 'The average rate of the last minute, from an outbox to one collector or into an inbox.'
      type: object
      required: [kind, spool, cluster, collector, files_per_s]
      properties:
        kind: { type: string, description: 'outbox or inbox' }
        spool: { type: string, description: 'name of the outbox or inbox' }
        cluster: { type: string }
        collector: { type: string }
        files_per_s: { type: number }
        bytes_per_s: { type: number, description: 'outbox only' }
    ActivitySample:
      description: 'Describes one interval. A file that goes to several collectors is sent several times.'
      type: object
      required: [start, seconds]
      properties:
        start: { type: string, format: date-time, description: 'a multiple of the step' }
        seconds: { type: number, description: 'the time that the counts cover' }
        sent: { type: integer, format: int64, description: 'files that collectors acknowledged to the node''s outboxes' }
        sent_bytes: { type: integer, format: int64, description: 'total size of those files' }
        received: { type: integer, format: int64, description: 'files published in the node''s inboxes' }
        queued: { type: integer, description: 'files in the node''s outboxes at the end of the interval' }
        sites_queued: { type: integer, description: 'Counts the files that were queued at client nodes at the end of the interval, according to their reports to this node.' }
        out_bytes: { type: integer, format: int64, description: 'The content that left the outboxes, before compression. It includes parts of files.' }
        in_bytes: { type: integer, format: int64, description: 'The content that the inboxes stored. It includes parts of files.' }
    AddressRecord:
      description: 'The setting site_addresses of one member, as the members share and store it. A record whose `node_id` is `invitation:` and the id of a token has the servers of that invitation for workers instead.'
      type: object
      required: [node_id, at]
      properties:
        node_id: { type: string }
        urls: { type: array, items: { type: string }, description: 'omitted if the member has removed the setting' }
        at: { type: string, format: date-time, description: 'the later record wins' }
    AdoptedRights:
      description: 'A site whose rights were taken from its token, or would be in a dry run.'
      type: object
      required: [name, token, address, before, after]
      properties:
        name: { type: string }
        token: { type: string, description: 'id of its token' }
        address: { type: string, description: 'IP address of its last poll' }
        before: { $ref: '#/components/schemas/SiteRights' }
        after: { $ref: '#/components/schemas/SiteRights' }
    AdoptedSite:
      description: 'A site that was adopted, or would be in a dry run.'
      type: object
      required: [name, token, scopes, address]
      properties:
        name: { type: string, description: 'from its token; "token ID" if the token names no site' }
        token: { type: string, description: 'id of its token' }
        scopes: { type: array, items: { type: string } }
        address: { type: string, description: 'IP address of its last poll' }
        revoked: { type: boolean, description: 'the request revokes its token' }
        supersedes: { type: array, items: { type: string }, description: 'Has the ids of the site''s earlier tokens that no device uses. The request revokes them.' }
        rivals: { type: array, items: { type: string }, description: 'Has the ids of the site''s earlier tokens that a device still uses. They stay valid.' }
    AdoptedSites:
      description: 'The response to POST /v1/sites/adopt.'
      type: object
      required: [network, sites]
      properties:
        network: { type: string, description: 'the network id after the request; empty in a dry run if it would be new' }
        replaces: { type: string, description: 'the network id before the request, if it differs' }
        sites: { type: array, items: { $ref: '#/components/schemas/AdoptedSite' }, description: 'sorted by name' }
        dry_run: { type: boolean }
        forms: { type: boolean, description: 'Set if the member has waited for its network, so that the request forms one.' }
        paused: { type: array, items: { type: string }, description: 'Has the names of the outboxes that the request has paused. Resume them when the table lists every collector.' }
        rights: { type: array, items: { $ref: '#/components/schemas/AdoptedRights' }, description: 'Has the sites whose tokens prove changes that the network has lost, sorted by name.' }
    Approval:
      type: object
      required: [node, key]
      properties:
        node: { type: string }
        key: { type: string }
        signature: { type: string }
    ApprovalList:
      description: 'The body of POST /v1/internal/approvals.'
      type: object
      required: [grants]
      properties:
        grants: { type: array, items: { $ref: '#/components/schemas/GrantApprovals' } }
    Backlog:
      description: 'Sums up a node''s outboxes, and the files in its inboxes that wait for `each`.'
      type: object
      required: [files, dead, oldest_s]
      properties:
        files: { type: integer }
        dead: { type: integer }
        oldest_s: { type: number, description: 'of the files that should be moving' }
        where: { type: string, description: 'the spool or queue of the oldest file' }
        retained: { $ref: '#/components/schemas/Retained' }
        status: { $ref: '#/components/schemas/Condition' }
        why: { type: string, description: 'why the status is not ok' }
        remedy: { type: string, description: 'what an operator can do' }
        detail: { $ref: '#/components/schemas/ConditionDetail' }
        since: { type: string, format: date-time, description: 'when the status became waiting or stuck, in UTC' }
        reason_code: { type: string, description: 'Identifies the kind of problem, such as paused, stranded or dead-letters. The manual lists all codes.' }
        source: { type: string, description: 'The kind of part that has the problem: node, outbox, inbox, queue, expect or fleet. It is omitted if the status is ok.' }
    Backup:
      description: 'Describes the content of a backup that was completely written. It has no secret.'
      type: object
      required: [saved, network_id, index, digests]
      properties:
        saved: { type: string, format: date-time }
        network_id: { type: string }
        index: { type: integer, format: int64, description: 'raft index of the last command in its snapshot' }
        digests: { type: object, additionalProperties: { type: string }, description: 'Has a SHA-256 for each kind of state that a restore would set back, such as tokens.' }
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
        new_key: { type: boolean, description: 'Asks for a token of the newest network key. A site sets it only while its table has an approval.' }
        fingerprint: { type: string, description: 'Identifies the machine of a site, which may then return with another key pair.' }
        dry_run: { type: boolean, description: 'Only tests whether the token would admit `node`, and needs no key. The response has no credentials.' }
        node: { type: string, description: 'The node id for a dry run. It is empty for a machine that has none yet.' }
    Cluster:
      description: 'One cluster of the table.'
      type: object
      required: [mode, collectors]
      properties:
        mode: { $ref: '#/components/schemas/Mode' }
        key: { type: string, description: 'A regular expression for the file name, in mode key. Its first group is the routing key.' }
        failover_after: { type: string, example: '30s', description: 'Always a duration. The value 167h59m59.999s means never, and 30s means the default: never for an inbox without `processed`.' }
        collectors: { type: array, items: { $ref: '#/components/schemas/ClusterCollector' }, description: 'sorted by id, never null' }
        partial: { type: boolean, description: 'Set if the list has only the collectors of one site, whose token may not send to the cluster. Files must not be routed by such a list.' }
        invites_workers: { type: boolean, description: 'Set if the cluster has an invitation for workers, so that it may be without collectors.' }
    ClusterBacklog:
      description: 'Sums up the jobs that all members and sites have for one cluster. A site counts as of its last report.'
      type: object
      required: [unfinished, failed, partial]
      properties:
        unfinished: { type: integer, description: 'files that are unsent, wait at an inbox or are running' }
        failed: { type: integer, description: 'files that are dead letters at their consumers; they are not unfinished' }
        available: { type: integer, description: 'Counts the unfinished jobs that workers have or can get now. It omits the jobs of silent senders, and those that wait for the end of a pause or for a send window.' }
        partial: { type: boolean, description: 'Set if the figure of a sender is missing, incomplete or outdated.' }
        gaps: { type: array, items: { type: string }, description: 'Names up to 20 of those senders, each with the reason. The texts are for people.' }
    ClusterChange:
      description: 'The body of PUT /v1/clusters/{name}. An omitted field keeps its value. The result of a GET for the cluster is accepted too.'
      type: object
      properties:
        mode: { $ref: '#/components/schemas/Mode' }
        key: { type: string, description: 'in mode key, the regular expression that extracts the routing key' }
        failover_after: { type: string, example: '30s', description: 'a duration of at most 7 days, or `never`; `30s` is the default, which is `never` for an inbox without `processed`' }
        collectors: { type: array, items: { $ref: '#/components/schemas/ClusterCollector' }, description: 'read-only; if present, it must match the table' }
        backlog: { $ref: '#/components/schemas/ClusterBacklog' }
        invites_workers: { type: boolean, description: 'ignored' }
        partial: { type: boolean, description: 'ignored' }
    ClusterCollector:
      description: 'One collector of a cluster.'
      type: object
      required: [id, node, address, port, state, alive]
      properties:
        id: { type: string }
        node: { type: string, description: 'id of the node that runs the collector; empty if no node does' }
        node_name: { type: string, description: 'Omitted if it is unknown. A client node, or a token without the scope read, gets it only for the collectors that it may send to.' }
        address: { type: string }
        port: { type: integer }
        state: { $ref: '#/components/schemas/CollectorState' }
        alive: { type: boolean, description: 'a hint from gossip; true if no hint is available' }
        external: { type: boolean, description: 'Set for a collector that no member of the network runs.' }
        absent_since: { type: string, format: date-time, description: 'The time, in UTC, of the last heartbeat of an external collector that has missed three heartbeats. It is omitted for other collectors. Files for an absent collector wait.' }
    ClusterWithBacklog:
      description: 'The response to GET /v1/clusters/{name}.'
      type: object
      required: [mode, collectors]
      properties:
        mode: { $ref: '#/components/schemas/Mode' }
        key: { type: string, description: 'A regular expression for the file name, in mode key. Its first group is the routing key.' }
        failover_after: { type: string, example: '30s', description: 'Always a duration. The value 167h59m59.999s means never, and 30s means the default: never for an inbox without `processed`.' }
        collectors: { type: array, items: { $ref: '#/components/schemas/ClusterCollector' }, description: 'sorted by id, never null' }
        partial: { type: boolean, description: 'Set if the list has only the collectors of one site, whose token may not send to the cluster. Files must not be routed by such a list.' }
        invites_workers: { type: boolean, description: 'Set if the cluster has an invitation for workers, so that it may be without collectors.' }
        backlog: { $ref: '#/components/schemas/ClusterBacklog' }
    Clusters:
      description: 'The response to GET /v1/clusters: this node''s copy of the table.'
      type: object
      required: [index, clusters]
      properties:
        index: { type: integer, format: int64, description: 'Repeated in the Relay-Index header. A caller passes it to wait for the next change.' }
        network_id: { type: string, description: 'Identifies the network, because a different node may now respond at the same address. It is empty in a static network and for a node that is in no network.' }
        clusters: { type: object, additionalProperties: { $ref: '#/components/schemas/Cluster' } }
        revoked: { type: array, items: { type: string }, description: 'ids of revoked tokens, sorted' }
        grants: { type: array, items: { $ref: '#/components/schemas/Grant' }, description: 'Has the rights of sites, sorted by token id. Only members get all of them. A site gets those of the senders that it must reject, and its own while its token is out of date.' }
        has_leader: { type: boolean, description: 'whether the node knows a leader; omitted in a static network' }
        keys: { type: array, items: { type: string }, description: 'public names of a member''s network keys, the active one first' }
        members: { type: array, items: { $ref: '#/components/schemas/MemberAddresses' }, description: 'Has the addresses at which sites can reach the members, sorted by name. It is omitted without a network key.' }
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
        worker: { type: boolean, description: 'Creates the cluster in mode one if it does not exist. It is not stored.' }
        token: { type: string, description: 'The id of the caller''s token. A node sets it when it forwards the request.' }
        id: { type: string, description: 'if present, it must match the path' }
        state: { $ref: '#/components/schemas/CollectorState' }
        alive: { type: boolean, description: 'ignored' }
        absent_since: { type: string, format: date-time, description: 'ignored' }
        cluster: { type: string, description: 'if present, it must match the path' }
        node_name: { type: string, description: 'ignored' }
        collector_name: { type: string, description: 'ignored' }
    ConditionDetail:
      description: 'The structure of a condition''s reason and remedy, or of one sentence, which is then the reason.'
      type: object
      properties:
        node: { type: string, description: 'name of the node that has the problem, or has observed it' }
        site: { type: boolean, description: 'that node is a site' }
        sudo: { type: boolean, description: 'commands on that node need sudo' }
        local: { type: boolean, description: 'the whole remedy applies to the machine of that node' }
        windows: { type: boolean, description: 'Set if that node runs `windows`. Its commands then have no sudo, and are quoted for cmd and PowerShell.' }
        cause: { type: string, description: 'Distinguishes problems that have the same code and subjects. Its value has no other meaning.' }
        reason: { type: array, items: { $ref: '#/components/schemas/MessagePart' }, description: 'Has the parts of the reason. It is omitted if they are only words.' }
        remedy: { type: array, items: { $ref: '#/components/schemas/MessagePart' }, description: 'Has the parts of the remedy. It may be omitted if they are only words.' }
    Copy:
      description: 'The state of a copied directory.'
      type: object
      required: [path, files, backlog, backlog_bytes]
      properties:
        path: { type: string }
        files: { type: integer, description: 'files in the record, including deleted and skipped ones' }
        backlog: { type: integer, description: 'Counts the files that have yet to be copied into the outbox for some inbox. The outbox counts them as queued.' }
        backlog_bytes: { type: integer, format: int64 }
        scanning: { type: boolean, description: 'the directory may have more files' }
        buffer_full: { type: boolean, description: 'copy_buffer holds back files for some inbox' }
        restless: { type: integer, description: 'files that have been open or changing for 10 minutes' }
        missed: { type: integer, description: 'files that were deleted before they could be copied, within a day' }
        unsent: { type: integer, description: 'Counts the files in the record that have left the backlog without a copy, such as missed and unreadable files.' }
        dropped: { type: integer, description: 'Counts the files that were in the backlog of an inbox when it left, within a day.' }
        unanswered: { type: integer, description: 'Counts the inboxes that could not be asked whether they need the current files.' }
    DeadChanged:
      description: 'The result of a bulk retry or removal.'
      type: object
      required: [files]
      properties:
        files: { type: integer, description: 'number of files that were retried or removed' }
        ids: { type: array, items: { type: string }, description: 'The ids that these files had as dead letters.' }
        failed: { type: integer, description: 'number of files that are still dead letters, and of unknown ids' }
        errors: { type: object, additionalProperties: { type: string }, description: 'Maps each failed id to an error message.' }
        at_workers: { type: integer, description: 'Counts the files of GET /v1/failed, which a change of dead letters ignores.' }
        notes: { type: array, items: { type: string }, description: 'Names the collectors that keep dead letters of the changed files, and says what becomes of those.' }
        structures: { type: object, additionalProperties: { $ref: '#/components/schemas/ConditionDetail' }, description: 'Has the structure of the error messages and the notes.' }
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
        collector_name: { type: string, description: 'The cluster and the node, such as `prices on shop-4`. It is omitted if the node''s name is unknown.' }
        host: { type: string, description: 'The host of the collector, if that is a worker of the command work which the network still knows.' }
        stage: { type: string, description: 'The cluster at which a job has failed: `cluster`, or a later stage of its chain. Only a failed job has it.' }
        note: { type: string, description: 'Says why a file that has failed at its consumer has no error text.' }
    DeadFilter:
      description: 'Selects the dead letters that match all fields that are set. An empty filter selects all dead letters.'
      type: object
      properties:
        spool: { type: string, description: 'name of the outbox or inbox' }
        collector: { type: string, description: 'name or id' }
        cluster: { type: string }
        stage: { type: string, description: 'the cluster at which a job has failed' }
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
        at_workers: { type: integer, description: 'Counts the files of GET /v1/failed, which GET /v1/dead does not list. No filter applies to it.' }
        time: { type: string, format: date-time, description: 'When the listing began, by the node''s clock. A change that passes it as `before` does not affect later dead letters.' }
    Decision:
      type: object
      properties:
        revision: { type: integer, format: int64 }
        at_s: { type: integer, format: int64 }
    Delivery:
      description: 'One file that one collector has published.'
      type: object
      required: [time, name, size, sender_verified, cluster, collector, recorded_by]
      properties:
        time: { type: string, format: date-time, description: 'by the clock of the node `recorded_by`, in UTC' }
        name: { type: string }
        published_as: { type: string, description: 'the name in the inbox, if it differs from `name`' }
        size: { type: integer, format: int64, description: 'in bytes' }
        sha256: { type: string, description: 'omitted if the collector runs bucket-relay for Node.js and reported none' }
        modified: { type: string, format: date-time, description: 'The file''s modification time at its sender, in whole seconds. It is omitted if it is unknown, as in a record of version 0.5.0.' }
        sender: { type: string, description: 'The name of the sending node or site, its id if the name is unknown, or the word "token" and the id of a token without a name. In a network with a key, it is omitted if the sender presented no credentials.' }
        sender_verified: { type: boolean, description: 'Reports that the sender has authenticated itself, or has made this record itself. Otherwise `sender` is what the sender stated, in a network without a key or in a record of version 0.4.0 or earlier.' }
        token: { type: string, description: 'id of the sender''s token, if the collector has made this record' }
        claimed_hops: { type: array, items: { type: string }, description: 'Lists the other nodes that the file has passed according to its sender, first to last.' }
        cluster: { type: string }
        collector: { type: string }
        id: { type: string }
        recorded_by: { type: string, description: 'the node whose history has this record: the collector''s or the sender' }
        superseded: { type: boolean, description: 'Reports that the inbox has kept a newer version instead of this file.' }
        taken_over: { type: boolean, description: 'Reports that the inbox already had the file from another program, so it was not sent.' }
        possible_duplicate: { type: boolean, description: 'Reports that another collector may have published the file too.' }
        receiver: { type: string, description: 'The name of the collector''s node. It is omitted if the name is unknown.' }
        receiver_id: { type: string, description: 'the id of that node, if it is known' }
        collector_name: { type: string, description: 'The cluster and the receiver, such as `prices on shop-4`. It is omitted if only the id identifies the collector, and in a page.' }
        retained: { type: boolean, description: 'Reports that the collector has asked the sender to keep the file until it is processed. The following fields are set only with it.' }
        repeated: { type: boolean, description: 'Reports that the sender has asked for the receipt of a file that was published earlier.' }
        moved: { type: boolean, description: 'Reports that the file has left this worker for another inbox. Only a page has such records.' }
        outcome: { type: string, description: 'Pending, processed, failed, discarded, redelivered or unknown. Only the sender records it, so it is omitted if the list lacks the sender''s record.' }
        outcome_time: { type: string, format: date-time, description: 'When the sender learned the outcome, by its clock. It is omitted for pending and unknown.' }
        outcome_reason: { type: string, description: 'Classifies a failure, such as "exit code 65". It never has a command''s output.' }
    DependentSite:
      description: 'A device whose token needs a certain network key.'
      type: object
      required: [name, node_id, state]
      properties:
        name: { type: string }
        node_id: { type: string }
        address: { type: string, description: 'the IP address that the last contact came from' }
        silent: { type: boolean }
        key: { type: string, description: 'id of the network key; omitted if it is unknown' }
        recorded: { type: string, format: date-time, description: 'When the responding member first saw this device with its name and token.' }
        state: { type: string, description: 'Current, unapproved, approved, unsaved, unnamed, unrecorded or locked-out. The response to POST /v1/keys/carry can also have recent and ambiguous.' }
    DependentSites:
      description: 'Lists the sites that depend on the same member for the same reason.'
      type: object
      required: [cause, sites]
      properties:
        cause: { type: string, description: 'opted-out, no-token, pending or unreachable' }
        depends_on: { type: string, description: 'Names the only member that the site is known to reach. It is omitted if the site reaches several, and in a network of one member.' }
        missing: { type: array, items: { type: string }, description: 'URLs of members that the site has not confirmed' }
        unreachable: { type: array, items: { type: string }, description: 'URLs of running members that the site has and cannot reach' }
        sites: { type: array, items: { type: string }, description: 'names, sorted' }
    DependentToken:
      description: 'A token that needs a certain network key.'
      type: object
      required: [id, scopes]
      properties:
        id: { type: string }
        scopes: { type: array, items: { type: string } }
        site: { type: string, description: 'the name in an invitation that no listed device uses, or that is for workers' }
        key: { type: string, description: 'id of the network key; omitted if it is unknown' }
    Device:
      type: object
      required: [node]
      properties:
        node: { type: string }
        fingerprint: { type: string }
    DevicePut:
      type: object
      required: [token, device]
      properties:
        token: { type: string }
        device: { $ref: '#/components/schemas/Device' }
        previous: { type: string }
    Difference:
      description: 'A file that an inbox does not have as it is in the copied directory.'
      type: object
      required: [kind, path]
      properties:
        kind: { type: string, description: 'Missing, differs, renamed, refused, changing, unreadable or damaged. Later versions may add kinds. A changing file has a version that is newer than the wait, and does not fail it.' }
        path: { type: string }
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
        cause: { type: string, description: 'Classifies `blocked` if the destination of ''each --to'' has failed, for example as credentials, missing, full or unreachable.' }
        held_back: { type: integer, description: 'Counts the files that ''each --ordered'' leaves in the inbox behind a failed file.' }
        retrying: { type: integer, description: 'Counts the files whose upload or command has failed and will be retried.' }
        backlog: { type: integer, description: 'Counts the files that wait because ''each'' is blocked, must retry them or makes no progress, including the files that are still in the inbox. BacklogS is how long the oldest has waited, in seconds.' }
        backlog_s: { type: number }
        unreadable: { type: string, description: 'Explains why the node cannot count or list these files. It is usually empty.' }
        failed: { $ref: '#/components/schemas/FailedCommand' }
    Expectation:
      description: 'A member''s result for one entry of its setting expect.'
      type: object
      required: [name, cluster, state, senders, status]
      properties:
        name: { type: string }
        cluster: { type: string }
        state: { type: string, description: 'ok, missing, unknown (the member cannot tell) or pending (not evaluated yet)' }
        senders: { type: integer, description: 'Counts the senders that must have delivered a file. An entry without `from` has at most one.' }
        missing: { type: array, items: { type: string }, description: 'Has the sorted names of the senders whose file is overdue. The name * stands for any sender.' }
        unknown: { type: array, items: { type: string }, description: 'Has the sorted names of the senders whose file was not found in an incomplete history.' }
        status: { $ref: '#/components/schemas/Condition' }
        reason: { type: string, description: 'why the status is not ok' }
        remedy: { type: string, description: 'what an operator can do' }
        reason_code: { type: string, description: 'the kind of problem, as in the node''s status' }
        detail: { $ref: '#/components/schemas/ConditionDetail' }
        since: { type: string, format: date-time, description: 'when the status became waiting or stuck, in UTC' }
    FailedAttempt:
      description: 'An attempt that has failed at a consumer. Its job may still succeed.'
      type: object
      required: [name, inbox, attempt, reason]
      properties:
        name: { type: string }
        inbox: { type: string, description: 'names the inbox, and the host of a worker' }
        attempt: { type: integer, description: 'starts at 1; 0 if it is unknown' }
        reason: { type: string, description: 'without what the command has printed' }
        output: { type: string, description: 'the end of what the command has printed, if the node may read that' }
    FailedCommand:
      description: 'Describes the last attempt for the oldest file that the command of ''each'' will retry.'
      type: object
      properties:
        last_line: { type: string, description: 'The last line that the command printed. It may quote the file, so it needs the scope admin.' }
        log_command: { type: string, description: 'Shows the log on the inbox''s machine. It is set if ''each'' runs in the packaged unit.' }
    FailedJobs:
      description: 'Counts the failed jobs of one sender.'
      type: object
      required: [node, jobs]
      properties:
        node: { type: string, description: 'the name of a member or a site' }
        site: { type: boolean }
        jobs: { type: integer }
    Fetcher:
      description: 'The state of one ''bucket-relay fetch'', as of a few seconds ago.'
      type: object
      required: [source, running, status]
      properties:
        source: { type: string, description: 'the URL of the remote directory' }
        running: { type: boolean, description: 'false between runs with --once' }
        last_round: { type: string, format: date-time, description: 'The end of the last round that nothing has blocked, in UTC.' }
        cause: { type: string, description: 'Set while no file can be fetched. It is stopped, local, or a failure of the server such as credentials, missing or unreachable. The cause full refers to the outbox''s disk.' }
        failed: { type: integer, description: 'remote files that could not be fetched or removed' }
        not_ready: { type: integer, description: 'remote files that keep changing or lack their done file' }
        status: { $ref: '#/components/schemas/Condition' }
        reason: { type: string, description: 'why the status is not ok' }
        remedy: { type: string, description: 'what an operator can do' }
        reason_code: { type: string, description: 'the kind of problem, as in the node''s status' }
        detail: { $ref: '#/components/schemas/ConditionDetail' }
        since: { type: string, format: date-time, description: 'when the problem began, in UTC, if known' }
    FirstDevice:
      description: 'The response to GET /v1/sites/{site}/first.'
      type: object
      required: [first]
      properties:
        first: { type: boolean, description: 'Reports that the members know of no other machine that has run under the name of the caller''s site.' }
    GenerationNotice:
      description: 'The body and the response of POST /v1/internal/generation. With it, members that are not connected report to each other to which generation of their network they belong.'
      type: object
      required: [node_id, name, network_id, generation, has_log, http, gossip]
      properties:
        node_id: { type: string }
        name: { type: string }
        network_id: { type: string, description: 'empty until the node has a network' }
        generation: { type: integer, format: int64, description: '0 until the first restore, recovery or adoption' }
        has_log: { type: boolean, description: 'the member has a raft log' }
        http: { type: string, description: 'address of the admin API; empty while the member is outside gossip' }
        gossip: { type: string, description: 'likewise' }
        newer: { $ref: '#/components/schemas/NewerGeneration' }
    Grant:
      type: object
      required: [token, scopes]
      properties:
        token: { type: string }
        site: { type: string }
        revision: { type: integer, format: int64 }
        scopes: { type: array, items: { type: string } }
        withdrawn: { type: array, items: { type: string } }
        options: { type: object, additionalProperties: { type: array, items: { type: string } } }
        subdirectories: { type: boolean }
        send_options: { type: object, additionalProperties: { type: object, additionalProperties: { type: string } } }
        approvals: { type: array, items: { $ref: '#/components/schemas/Approval' } }
        device: { $ref: '#/components/schemas/Device' }
        decisions: { type: object, additionalProperties: { $ref: '#/components/schemas/Decision' } }
        hard_limit: { type: boolean }
        lifetime_ms: { type: integer, format: int64 }
        expires_ms: { type: integer, format: int64 }
    GrantApprovals:
      type: object
      required: [token]
      properties:
        token: { type: string }
        approvals: { type: array, items: { $ref: '#/components/schemas/Approval' } }
    GrantList:
      description: 'The body of POST /v1/internal/grants.'
      type: object
      required: [grants]
      properties:
        grants: { type: array, items: { $ref: '#/components/schemas/Grant' }, description: 'sorted by token id' }
    Health:
      description: 'The response to GET /v1/health.'
      type: object
      required: [healthy, leader, voters, failure_tolerance, index, nodes]
      properties:
        healthy: { type: boolean, description: 'there is a leader, every node is alive, and no alarm is about the members' }
        leader: { type: string, description: 'name of the leader; empty if there is none' }
        voters: { type: integer }
        failure_tolerance: { type: integer, description: 'How many more voters may fail before the network loses its quorum. Files continue to flow without a quorum.' }
        index: { type: integer, format: int64, description: 'index of the table' }
        nodes: { type: array, items: { $ref: '#/components/schemas/NodeHealth' }, description: 'sorted by name' }
        warnings: { type: array, items: { type: string } }
        dependent_sites: { type: array, items: { $ref: '#/components/schemas/DependentSites' }, description: 'Has the sites that the loss of one member would cut off, whatever `failure_tolerance` is.' }
        problems: { type: array, items: { $ref: '#/components/schemas/ListedProblem' }, description: 'The responding member''s list of problems.' }
    HeldFile:
      description: 'A file whose command has succeeded, and whose result has not passed the next stage of a chain.'
      type: object
      required: [name, inbox, held_s, remedy]
      properties:
        name: { type: string }
        inbox: { type: string, description: 'names the inbox that has processed the file' }
        held_s: { type: number, description: 'the age of the result in seconds' }
        remedy: { type: string }
    History:
      description: 'The response to GET /v1/history. It is streamed, so the deliveries come first.'
      type: object
      required: [deliveries, nodes, complete]
      properties:
        deliveries: { type: array, items: { $ref: '#/components/schemas/Delivery' }, description: 'oldest first' }
        nodes: { type: array, items: { $ref: '#/components/schemas/HistoryNode' }, description: 'sorted by name' }
        complete: { type: boolean, description: 'no node has a gap' }
    HistoryGap:
      description: 'A period in which a node''s history may lack records. A missing time is no bound.'
      type: object
      required: [cause]
      properties:
        from: { type: string, format: date-time }
        until: { type: string, format: date-time }
        cause: { type: string }
    HistoryNode:
      description: 'Says how well one node''s history covers a request.'
      type: object
      required: [name]
      properties:
        name: { type: string, description: 'the node''s name, or its address if the name is unknown' }
        node_id: { type: string }
        since: { type: string, format: date-time, description: 'The time from which the node''s history is complete. It is omitted if that is unknown.' }
        from_start: { type: boolean, description: 'Reports that the history begins with the node''s first start, so that nothing precedes `since`.' }
        gaps: { type: array, items: { $ref: '#/components/schemas/HistoryGap' }, description: 'Lists the periods in which records of this node may be missing, as far as they are known.' }
        missed: { type: integer, format: int64, description: 'Counts the events that the node could not record and that may belong to the period.' }
        gap: { type: string, description: 'Says why records of this node may be missing. It is omitted if none are.' }
        skipped: { type: boolean, description: 'Set for a site that was not queried, to save its traffic. The parameter `site` includes it.' }
        left: { type: string, format: date-time, description: 'When a node that had an inbox left the network with its records. Only the senders'' records list the deliveries to that node. It does not count as a gap.' }
    HistoryPage:
      description: 'The response to GET /v1/history/page: a part of one node''s own records. A delivery between two nodes has a record on both.'
      type: object
      required: [deliveries, node]
      properties:
        deliveries: { type: array, items: { $ref: '#/components/schemas/Delivery' }, description: 'oldest first; may be empty although `next` is set' }
        next: { type: string, description: 'the parameter `after` of the next page; omitted on the last page' }
        node: { $ref: '#/components/schemas/HistoryNode' }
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
        acknowledge: { type: string, description: 'Processed if senders retain their files until the consumer has finished with them. It is omitted for the default, published.' }
        unprotected: { $ref: '#/components/schemas/Unprotected' }
        worker: { type: boolean, description: 'Set if the inbox has the option worker, so that senders may move its unfinished files.' }
        held_results: { type: integer, description: 'Counts the results that the inbox holds back now, because their runs are incomplete.' }
        renamed_results: { $ref: '#/components/schemas/RenamedResults' }
    InboxWork:
      description: 'The `Work` of one inbox in a network.'
      type: object
      required: [node, inbox, files, state]
      properties:
        node: { type: string, description: 'the name of the member or site' }
        inbox: { type: string, description: 'the name of the inbox, or else its id' }
        files: { type: integer, description: 'unread, running or due for a retry; dead letters do not count' }
        oldest_s: { type: number, description: 'seconds since the oldest of these files arrived' }
        state: { type: string, description: 'ok, behind, failing or stopped' }
        urgent: { type: boolean, description: 'Set if the age of the files raises alarms: the inbox has the option worker, or ''each'' is blocked, hangs or has stopped unexpectedly. Otherwise the files may be meant to wait, as for a scheduled run.' }
        files_per_s: { type: number, description: 'The number of files that were finished per second, over the last minute.' }
        running: { type: integer, description: 'How many of the files are running, and `slots` is the most that can. A site reports neither to the members.' }
        slots: { type: integer }
        program: { type: string, description: 'The name of the command''s program, without its directory and its arguments.' }
        outbox: { type: string, description: 'The name of the outbox of the same node that ''each'' publishes in, if there is one.' }
        dropped: { type: integer, format: int64, description: 'Counts the files whose command has succeeded without output, since ''each'' began to serve the inbox. A site does not report it to the members.' }
    Inheritance:
      description: 'The response to GET /v1/clusters/{name}/inheritance.'
      type: object
      required: [collectors]
      properties:
        collectors: { type: array, items: { type: string }, description: 'Has the ids of the cluster''s collectors that belong to locked-out devices of the caller''s site, or to its invitation. The caller takes over such a collector by registering its id.' }
        reserved: { type: boolean, description: 'Set if the first collector is the reservation of an invitation, and so has had no device.' }
    Input:
      description: 'Names the file from which a result was made, according to the result''s worker. The beginning of a path of more than 160 bytes is left out.'
      type: object
      required: [name]
      properties:
        name: { type: string, description: 'in a chain, the first input' }
        sender: { type: string }
        via: { type: string, description: 'in a chain, the file of the last job' }
    InvitationRequest:
      description: 'The body of POST /v1/invitations.'
      type: object
      required: [name]
      properties:
        name: { type: string, description: 'of the new site; no site or member may have it' }
        send: { type: array, items: { type: string }, description: 'clusters that get an outbox' }
        collect: { type: array, items: { type: string }, description: 'clusters that get an inbox' }
        work: { type: string, description: 'Invites any number of workers that take their jobs from this cluster, which is created if needed. Send may name one cluster for their results. Work excludes `collect`, `replace` and all options.' }
        valid: { type: string, example: '720h', description: 'The time after which the invitation and its token end. Without it, a site''s token renews itself, and an invitation for workers ends after 365 days.' }
        send_options: { type: object, additionalProperties: { type: object, additionalProperties: { type: string } }, description: 'Maps clusters to the settings of their outboxes: ordered, rate, send_window or keep.' }
        options: { type: object, additionalProperties: { type: array, items: { type: string } }, description: 'Maps clusters in `collect` to the options of their inboxes: by-sender, processed, replace, results or worker.' }
        servers: { type: array, items: { type: string }, description: 'Has the addresses at which the site reaches members: host, host:port or https URL. The default is the advertised addresses of two members, or of all voters for workers.' }
        dry_run: { type: boolean, description: 'check the request without creating a token' }
        replace: { type: boolean, description: 'Invites the next device of the existing site `name`, with its current rights, and revokes its other tokens.' }
    JobList:
      description: 'The response to GET /v1/jobs: the jobs of one node''s outboxes, as their workers report them now.'
      type: object
      required: [running, waiting, failed, done]
      properties:
        running: { type: array, items: { $ref: '#/components/schemas/RunningJob' }, description: 'the one that has been running longest first' }
        unknown: { type: array, items: { $ref: '#/components/schemas/UnknownJobs' }, description: 'Has the workers that have jobs of the node, and have not said which of them are running.' }
        waiting: { type: integer, description: 'jobs that are unsent, wait at a worker or await a retry' }
        sending: { type: integer, description: 'jobs that have succeeded, and whose results are on their way' }
        failed: { type: integer }
        done: { type: integer }
        left_s: { type: number, description: 'the estimated time until all jobs have ended, if it is known' }
        waiting_in: { type: object, additionalProperties: { type: integer }, description: 'Has the parts of `waiting` by the names of the outboxes.' }
    Jobs:
      description: 'Counts the files of an `Account` by their outcomes. A file that an operator has discarded is in no count.'
      type: object
      required: [done, to_go, failed]
      properties:
        done: { type: integer, description: 'files that are processed, or delivered to an inbox that reports no outcomes' }
        to_go: { type: integer, description: 'files that are unsent, wait at an inbox or are running' }
        failed: { type: integer, description: 'files that have failed at the sender or at their consumers' }
        per_s: { type: number, description: 'How many files end each second, over the last 30 seconds or the last 20 changes. It is omitted while unknown.' }
        left_s: { type: number, description: 'the time that the files to go need at that rate' }
    KeptBoth:
      description: 'Counts the deliveries that have met another file under their names. The inbox has kept both files.'
      type: object
      required: [files, name, beside]
      properties:
        files: { type: integer }
        name: { type: string, description: 'of the last such file' }
        beside: { type: string, description: 'the numbered name that it or the other file has received' }
    KeyCarried:
      description: 'The response to POST /v1/keys/carry. It omits the devices that already use the new network key.'
      type: object
      required: [key]
      properties:
        key: { type: string, description: 'id of the new network key' }
        approved: { type: array, items: { $ref: '#/components/schemas/DependentSite' } }
        rejected: { type: array, items: { $ref: '#/components/schemas/DependentSite' } }
        dry_run: { type: boolean }
    KeyCarry:
      description: 'The body of POST /v1/keys/carry.'
      type: object
      required: [before]
      properties:
        before: { type: string, format: date-time, description: 'A time at which the old network key was still secret. Only devices that were recorded earlier are approved.' }
        sites: { type: array, items: { type: string }, description: 'names, node ids or patterns; the default is all sites' }
        dry_run: { type: boolean }
    KeyDependents:
      description: 'Lists the sites and tokens that depend on a network key. As the response to GET /v1/keys/dependents, it covers all network keys but the member''s newest. It omits revoked and expired tokens, and their sites.'
      type: object
      properties:
        members: { type: array, items: { type: string }, description: 'Has the names of the members that may have no other network key. Only the response to a reload has them.' }
        sites: { type: array, items: { $ref: '#/components/schemas/DependentSite' }, description: 'sorted by name' }
        tokens: { type: array, items: { $ref: '#/components/schemas/DependentToken' }, description: 'sorted by id; omits the tokens of listed sites' }
        tokens_error: { type: string, description: 'Says why the list of tokens may be incomplete.' }
    LeftOut:
      description: 'Counts the entries of a directory that are not sent for the same reason, as of the last scan. An excluded directory counts once.'
      type: object
      required: [kind, reason, entries]
      properties:
        kind: { type: string, description: 'Hidden, link, special, empty-directory, temporary, pattern, rules, system, done-file, skipped, discarded, result, conflict, reserved, own, needs-tree or unmounted. Later versions may add kinds.' }
        reason: { type: string, description: 'human-readable; it continues a sentence that begins with one entry' }
        entries: { type: integer }
        sample: { type: string, description: 'the path of one of the entries' }
        remedy: { type: string, description: 'how to have the entries sent, if another node must change' }
    ListedProblem:
      description: 'One cause in a node''s list of problems.'
      type: object
      required: [id, severity, kind, name, status, reason]
      properties:
        id: { type: string, description: 'Identifies the cause, as in notifications. All members give a problem of the network the same id.' }
        severity: { type: string, description: 'advice, notice, warning or critical; the last two raise alarms' }
        kind: { type: string, description: 'The kind of the subject: node, outbox, inbox, queue, member, network, cluster, site, fleet or expect.' }
        name: { type: string, description: 'of the subject' }
        node: { type: string, description: 'Set only with ?all, and names the node that has the problem. For a problem of the network, it names the member that reports it, unless that is the responding member.' }
        collector_name: { type: string, description: 'Names the collector of a queue or inbox, such as "prices on shop-4". Name has its id.' }
        host: { type: string, description: 'Set if the subject is a site that is a worker of the command work. It is that worker''s host.' }
        status: { $ref: '#/components/schemas/Condition' }
        reason: { type: string }
        remedy: { type: string, description: 'what an operator can do' }
        reason_code: { type: string }
        detail: { $ref: '#/components/schemas/ConditionDetail' }
        since: { type: string, format: date-time, description: 'when the problem began, in UTC' }
        files: { type: integer, description: 'number of affected files, if it is known' }
        oldest_s: { type: number, description: 'age of the oldest affected file, if it is known' }
    LoginLink:
      description: 'The response to POST /v1/login-links.'
      type: object
      properties:
        code: { type: string, description: 'Starts one session of the web page at https://NODE/login#CODE. It is absent if the request had no token, because such a caller can open the page without logging in.' }
        valid_s: { type: number, description: 'how long the code can be used' }
        address: { type: string, description: 'The host:port at which other machines reach the node. It is absent if the node listens only on loopback or advertises no address.' }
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
        generation: { type: integer, format: int64, description: 'Counts the starts of the node. It is unrelated to the generation of the network.' }
        reason: { type: string, description: 'Explains why the node does not have its intended role yet, or describes a problem with its gossip.' }
        keys: { type: array, items: { type: string }, description: 'The public names of the node''s network keys, the active one first. A node without a network key does not encrypt.' }
        site_addresses: { type: array, items: { type: string }, description: 'Has the URLs in the member''s setting site_addresses.' }
    MemberAddresses:
      description: 'Says where sites can reach one member.'
      type: object
      required: [name, urls]
      properties:
        name: { type: string }
        urls: { type: array, items: { type: string }, description: 'https `urls`' }
    Members:
      description: 'The response to GET /v1/members.'
      type: object
      required: [members]
      properties:
        members: { type: array, items: { $ref: '#/components/schemas/Member' }, description: 'sorted by name' }
        refused: { type: array, items: { $ref: '#/components/schemas/Refusal' }, description: 'nodes that were not admitted, with reasons' }
        sites: { type: array, items: { $ref: '#/components/schemas/Site' }, description: 'The client nodes, sorted by name. Only the response of the admin API has them.' }
    MessagePart:
      description: 'One piece of a reason or remedy. Exactly one field is set.'
      type: object
      properties:
        words: { type: string, description: 'for people; the wording may change' }
        subject: { $ref: '#/components/schemas/Subject' }
        step: { $ref: '#/components/schemas/RemedyStep' }
    NamedCollector:
      description: 'The response to GET /v1/clusters/{name}/collectors/{id}.'
      type: object
      required: [id, node, address, port, state, alive, cluster]
      properties:
        id: { type: string }
        node: { type: string, description: 'id of the node that runs the collector; empty if no node does' }
        node_name: { type: string, description: 'Omitted if it is unknown. A client node, or a token without the scope read, gets it only for the collectors that it may send to.' }
        address: { type: string }
        port: { type: integer }
        state: { $ref: '#/components/schemas/CollectorState' }
        alive: { type: boolean, description: 'a hint from gossip; true if no hint is available' }
        external: { type: boolean, description: 'Set for a collector that no member of the network runs.' }
        absent_since: { type: string, format: date-time, description: 'The time, in UTC, of the last heartbeat of an external collector that has missed three heartbeats. It is omitted for other collectors. Files for an absent collector wait.' }
        cluster: { type: string }
        collector_name: { type: string, description: 'The cluster and the node, such as `prices on shop-4`. It is omitted if the node''s name is unknown.' }
    NewerGeneration:
      description: 'Names a member of a newer generation.'
      type: object
      required: [generation, member, http]
      properties:
        generation: { type: integer, format: int64 }
        member: { type: string, description: 'name' }
        http: { type: string, description: 'address of its admin API' }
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
        site: { $ref: '#/components/schemas/Site' }
    Notified:
      description: 'The response to GET /v1/internal/notified: what a member knows of one webhook''s messages about the network.'
      type: object
      required: [has_webhook]
      properties:
        has_webhook: { type: boolean }
        throttled: { type: boolean, description: 'Set while the member''s rate limit delays its next message.' }
        sent: { type: object, additionalProperties: { $ref: '#/components/schemas/SentEvent' }, description: 'Has the last event that the webhook has received from any member, by the id of the problem.' }
        alarming: { type: array, items: { type: string }, description: 'Has the ids of the problems that the member still observes.' }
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
        moved: { type: integer, format: int64, description: 'Counts the moves of delivered files from one worker to another.' }
        held_by_rate: { type: boolean, description: 'Set while the configured rate limit slows deliveries.' }
        previous_versions: { type: integer, description: 'The current number of delivered files that the outbox keeps as the bases of patches.' }
        previous_version_bytes: { type: integer, format: int64, description: 'The space that the previous versions and their patches take.' }
        superseded: { type: integer, format: int64, description: 'Counts the delivered files of which an inbox had a newer version.' }
        saved_bytes: { type: integer, format: int64, description: 'Counts the bytes that patches have saved for all collectors, before compression.' }
        swept: { type: integer, format: int64, description: 'Counts the files that were removed from the archive because of their age.' }
    Parked:
      description: 'The response to GET /v1/tunnels/{node}.'
      type: object
      required: [connections]
      properties:
        connections: { type: integer, description: 'that the site has opened to the member, and that no caller has used' }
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
        unrouted: { type: boolean, description: 'Set if an adoption has paused the outbox. Its files then stay where they are, and enter no queue.' }
        inbox: { type: boolean, description: 'Set if the collector was on this node when it was paused. Its inbox then rejects the files of all senders.' }
        collector_name: { type: string, description: 'Names a paused collector, or the collector of a paused queue.' }
    PauseChange:
      description: 'A request to pause or resume. Resuming uses only `kind` and `name`.'
      type: object
      required: [kind, name]
      properties:
        kind: { $ref: '#/components/schemas/PauseKind' }
        name: { type: string, description: 'as in the commands; the name of a node selects all its inboxes' }
        for: { type: string, example: '2h', description: 'a duration; without it, the pause lasts until resumed' }
        by: { type: string, description: 'who requests the pause; the default is the caller''s address' }
        why: { type: string, description: 'free text' }
    Paused:
      description: 'The response to a request for a pause. It describes the first pause that the request has set.'
      type: object
      required: [kind, name, since]
      properties:
        kind: { $ref: '#/components/schemas/PauseKind' }
        name: { type: string }
        by: { type: string, description: 'who requested the pause' }
        why: { type: string, description: 'free text' }
        since: { type: string, format: date-time }
        until: { type: string, format: date-time, description: 'when the pause expires; omitted if it lasts until resumed' }
        unrouted: { type: boolean, description: 'Set if an adoption has paused the outbox. Its files then stay where they are, and enter no queue.' }
        inbox: { type: boolean, description: 'Set if the collector was on this node when it was paused. Its inbox then rejects the files of all senders.' }
        collector_name: { type: string, description: 'Names a paused collector, or the collector of a paused queue.' }
        others: { type: array, items: { $ref: '#/components/schemas/Pause' }, description: 'the further pauses, if the name selects a node with several inboxes' }
        warning: { type: string, description: 'Set if the pause stops no files, because the node neither has the inbox nor sends to it. It has a remedy.' }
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
        paused: { type: boolean, description: 'an operator has paused the inbox; the detail describes the pause' }
        obstacle: { type: string, description: 'Comes with the code "unwritable". It is the file or directory that the inbox cannot write to, as a part of the file''s name. "." stands for the sender''s own directory in the inbox.' }
        mistakes: { type: array, items: { type: string }, description: 'Lists the errors in a rejected configuration, each with its location and a remedy.' }
        structures: { type: object, additionalProperties: { $ref: '#/components/schemas/ConditionDetail' }, description: 'Has the structure of the detail and the mistakes.' }
    ProblemList:
      description: 'The response to GET /v1/problems: every problem that a node knows. A member also lists the problems of the network and of its sites.'
      type: object
      required: [problems]
      properties:
        problems: { type: array, items: { $ref: '#/components/schemas/ListedProblem' }, description: 'highest severity first' }
        nodes: { type: array, items: { $ref: '#/components/schemas/SurveyedNode' }, description: 'Set only with ?all, and is sorted by name. Problems then has the problems of all these nodes, each once.' }
        unfinished: { type: array, items: { $ref: '#/components/schemas/InboxWork' }, description: 'Set only with ?all. It has the inboxes with unfinished files, of `nodes` and of the sites that are in contact.' }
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
        late_s: { type: number, description: 'Like `oldest_s`, but counts only the time in which the file was allowed to go: inside send windows and since the last pause. It is 0 during a pause. A job at a worker counts while that worker does not respond. A member also deducts the time in which the receiving site was off, up to `silent_after`.' }
        status: { $ref: '#/components/schemas/Condition' }
        reason: { type: string, description: 'why the status is not ok' }
        remedy: { type: string, description: 'what an operator can do; for the status waiting, only if it persists' }
        detail: { $ref: '#/components/schemas/ConditionDetail' }
        since: { type: string, format: date-time, description: 'when the status became waiting or stuck, in UTC' }
        reason_code: { type: string, description: 'the kind of problem, as in the node''s status' }
        ordered: { type: boolean, description: 'the files are sent in order' }
        blocked_by: { type: string, description: 'The name of the first file of an ordered queue, if the collector rejects that file or the node cannot read it.' }
        retained: { $ref: '#/components/schemas/Retained' }
        collector_name: { type: string, description: 'The cluster and the node, such as `prices on shop-4`. It is omitted if the node''s name is unknown.' }
    QueueChange:
      description: 'A request to move or drop the files of one queue.'
      type: object
      required: [queue]
      properties:
        spool: { type: string, description: 'the outbox; optional if only one outbox has the queue' }
        queue: { type: string, description: 'the name of the queue, or its collector or cluster' }
        to: { type: string, description: 'The destination of a move: a collector, or `CLUSTER@` for any collector of a cluster. If it is empty, the files are routed again as new files.' }
        before: { type: string, format: date-time, description: 'Limits the change to files that entered the queue before that time. The default is now. A dry run counts the later files too.' }
        dry_run: { type: boolean, description: 'count the files without changing them' }
    QueueChanged:
      description: 'Reports how many files were moved or dropped, or would be in a dry run.'
      type: object
      required: [files]
      properties:
        files: { type: integer }
        left: { type: integer, description: 'Counts the files that remain because they are in flight or could not be moved or dropped. Repeat the request for them. In a move without `to`, files that other collectors of a cluster in mode `all` also receive remain too. In an ordered queue, so do all files behind a file that cannot be routed.' }
        delivered: { type: integer, description: 'Counts the affected files that a collector has received, and that the outbox was keeping until they are processed.' }
        at_stand_ins: { type: integer, description: 'Counts the retained files that a move leaves alone, because another collector has received them in a fail-over. They are not part of `files` or `left`.' }
        time: { type: string, format: date-time, description: 'The effective `before` of the request. After a dry run, a request that passes this time affects only files that were counted.' }
    QueueList:
      description: 'The response to GET /v1/queues.'
      type: object
      required: [queues]
      properties:
        queues: { type: array, items: { $ref: '#/components/schemas/Queue' } }
        time: { type: string, format: date-time, description: 'When the listing began, by the node''s clock. A change that passes it as `before` does not affect later files.' }
        selected: { type: boolean, description: 'Reports that the node has applied the parameters `queue` and `spool`.' }
    QueueSkip:
      description: 'A request to make the first file of an ordered queue a dead letter, so that the later files are sent without it.'
      type: object
      required: [queue]
      properties:
        spool: { type: string, description: 'the outbox; optional if only one outbox has the queue' }
        queue: { type: string, description: 'the name of the queue, or its collector or cluster' }
        name: { type: string, description: 'The name that the first file must have. If it is empty, the first file is skipped only if it blocks the queue.' }
        dry_run: { type: boolean, description: 'return the file without skipping it' }
    QueueSkipped:
      description: 'Describes the file that was skipped, or would be in a dry run.'
      type: object
      required: [name, id]
      properties:
        name: { type: string }
        id: { type: string, description: 'the id of the dead letter' }
        reason: { type: string, description: 'the file''s last failure' }
    Reach:
      description: 'The response to GET /v1/reach/{address}.'
      type: object
      required: [reachable]
      properties:
        reachable: { type: boolean, description: 'the member has connected to the collector' }
    Recipient:
      description: 'A collector that lacks a file, or whose consumer has not processed it.'
      type: object
      required: [queue, step]
      properties:
        queue: { type: string }
        name: { type: string, description: 'The collector''s node. It is the collector''s name if the file goes to several clusters or twice to that node, and the queue if the node''s name is unknown. It is "any inbox of CLUSTER" until an inbox is chosen.' }
        step: { type: string, description: 'Waiting, set-aside, removed or vanished in Missing, and retained, failed or discarded in Unprocessed.' }
        reason: { type: string, description: 'why the file has failed or waits, such as "exit code 65" or "revoked"' }
        silent_since: { type: string, format: date-time, description: 'The last contact of a silent site.' }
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
    RejoinRequest:
      description: 'The body of POST /v1/rejoin.'
      type: object
      properties:
        dry_run: { type: boolean, description: 'only compare the tables' }
    Rejoined:
      description: 'The response to POST /v1/rejoin.'
      type: object
      required: [name, member, revoked, dropped]
      properties:
        name: { type: string, description: 'of the member that rejoins' }
        member: { type: string, description: 'name of the member whose generation it joins' }
        revoked: { type: array, items: { type: string }, description: 'Names the sites and tokens that this member''s table has revoked. The newer generation rejects them too.' }
        dropped: { type: array, items: { type: string }, description: 'Describes everything else that only this member''s table has, with the way to repeat it.' }
        dry_run: { type: boolean }
    ReloadRequest:
      description: 'The optional body of POST /v1/reload. By default, a member keeps a removed network key that a member, site or token depends on, and applies the other changes.'
      type: object
      properties:
        avoid_lockout: { type: boolean, description: 'Cancels the reload if it would remove such a network key.' }
        allow_lockout: { type: boolean, description: 'Removes such a network key, unless `avoid_lockout` is set.' }
    Reloaded:
      description: 'The response to POST /v1/reload. It lists the changed settings by their names in the configuration file. An invalid configuration changes nothing and returns a `Problem` that lists the errors.'
      type: object
      required: [changed, restart]
      properties:
        changed: { type: array, items: { type: string }, description: 'settings that are in effect now' }
        restart: { type: array, items: { type: string }, description: 'settings that take effect after a restart' }
        failed: { type: array, items: { type: string }, description: 'Describes the outboxes and inboxes that do not run as configured. After the cause is fixed, another reload is enough.' }
        warnings: { type: array, items: { type: string }, description: 'Describes the settings that are valid but probably not intended.' }
        structures: { type: object, additionalProperties: { $ref: '#/components/schemas/ConditionDetail' }, description: 'Has the structure of the changes, failures and warnings. A subject of the kind outbox-dir or inbox-dir identifies the outbox or inbox that a sentence is about.' }
        lockout: { $ref: '#/components/schemas/KeyDependents' }
        cancelled: { type: boolean, description: 'Set if nothing was changed, because the request has asked to avoid that lockout.' }
        kept_keys: { type: string, description: 'Set if the node keeps that network key, because the request has not allowed the lockout. It is a sentence with the remedy, which `warnings` has too. The other changes were applied.' }
    RemedyStep:
      description: 'One step of a remedy: a command of bucket-relay, and the node on which to run it.'
      type: object
      required: [command]
      properties:
        command: { type: string, description: 'such as `queue move`' }
        args: { type: array, items: { $ref: '#/components/schemas/Subject' } }
        node: { type: string, description: 'The name of the node on which to run the command. It is omitted for a command of any member, and if the name is unknown.' }
        any_member: { type: boolean, description: 'any member can run the command' }
        collector: { $ref: '#/components/schemas/Subject' }
        root: { type: boolean, description: 'the command needs root, even on a site' }
        forwardable: { type: boolean, description: 'Set if a member can run the command for the node, with the flag --node or --site.' }
    RenamedResults:
      description: 'Counts the results whose names were in use.'
      type: object
      required: [files, published_as, input]
      properties:
        files: { type: integer, format: int64 }
        published_as: { type: string, description: 'The path of the latest one in the inbox, and `input` is the path of its job''s file.' }
        input: { type: string }
    ReplacedSite:
      description: 'The response to POST /v1/sites/{site}/replace.'
      type: object
      required: [old, request]
      properties:
        old: { $ref: '#/components/schemas/RevokedSite' }
        request: { $ref: '#/components/schemas/TokenRequest' }
        token: { $ref: '#/components/schemas/Token' }
        dry_run: { type: boolean }
        own_entries: { type: array, items: { type: string }, description: 'Has the flags of join that the old device has reported. The new token does not carry them.' }
    Resend:
      description: 'A request to send archived files again.'
      type: object
      required: [since]
      properties:
        spool: { type: string, description: 'the outbox; the default is every outbox that has an archive or a copied directory' }
        since: { type: string, format: date-time, description: 'And `until` select files by the time at which they entered the archive.' }
        until: { type: string, format: date-time, description: 'exclusive; the default is now' }
        match: { type: string, description: 'Has patterns for the original name, one on each line, as in the setting match: `*.csv`, `Shows/`.' }
        unfinished: { type: boolean, description: 'Selects only the files whose last job or delivery was cancelled, dropped or removed.' }
        omits_skipped: { type: boolean, description: 'Leaves out the files that --skip-existing has withheld. A site without remote_admin sets it for every request through its tunnel.' }
        to: { type: string, description: 'The only collector that gets the files, by its name or id. It gets the files that the rules send to its cluster. If `to` is empty, the files are routed like new files.' }
        ignore_rules: { type: boolean, description: 'the collector `to` gets the files of other clusters too' }
        dry_run: { type: boolean, description: 'count the files without sending them' }
        progress: { type: boolean, description: 'Asks for newline-delimited JSON: a few states per second, of which the last has `done`.' }
    Resent:
      description: 'The state of a resend.'
      type: object
      required: [files, bytes, queued]
      properties:
        files: { type: integer, description: 'selected files, without the skipped ones' }
        bytes: { type: integer, format: int64, description: 'their size' }
        queued: { type: integer }
        skipped: { type: integer, description: 'Counts the matching files that the rules do not send to any cluster, or not to that of To.' }
        shortened: { type: integer, description: 'Counts the selected files whose long names could not be recovered in full.' }
        copied: { type: integer, description: 'Counts the selected files that come from copied directories.' }
        unarchived: { type: integer, description: 'Counts the selected files that are not in the archive yet, because they still wait for another collector or are dead letters there.' }
        ordered: { type: boolean, description: 'Reports that files of an ordered outbox are selected.' }
        approximate: { type: integer, description: 'Counts the selected files of ordered outboxes whose positions were not recorded.' }
        failed: { type: integer, description: 'files that could not be queued' }
        sample: { type: array, items: { type: string }, description: 'Has the first few selected names.' }
        problems: { type: array, items: { type: string }, description: 'Names the first few skipped files and the first few failed files, each with the reason.' }
        waiting: { type: string, description: 'what the resend is waiting for' }
        done: { type: boolean }
        error: { type: string, description: 'why the resend stopped before it had tried all files' }
        until: { type: string, format: date-time, description: 'The effective `until`. After a dry run, a request that passes this time affects only files that were counted. It omits the unarchived files that have entered the archive since then.' }
    Results:
      description: 'Describes the files that a command has made from one input.'
      type: object
      required: [directory, files, names]
      properties:
        directory: { type: string, description: 'in which they were published' }
        files: { type: integer }
        names: { type: array, items: { type: string }, description: 'the paths of the first 100 in that directory' }
    Retained:
      type: object
      required: [files, oldest_s]
      properties:
        files: { type: integer }
        bytes: { type: integer, format: int64 }
        oldest_s: { type: number }
        failed: { type: integer }
        failed_name: { type: string }
        failed_reason: { type: string }
        remedy: { type: string }
        at_stand_ins: { type: integer }
        stand_ins: { type: string }
        at_workers: { type: boolean }
    RevokedSite:
      description: 'Describes a site whose tokens were revoked, or would be in a dry run.'
      type: object
      required: [name, tokens, backlog, inboxes]
      properties:
        name: { type: string }
        tokens: { type: array, items: { type: string }, description: 'Has the sorted ids of the tokens that this request revokes. It is empty if the site had no valid token left.' }
        backlog: { type: integer, description: 'Counts the files in the site''s outboxes at its last report. They stay on its device.' }
        retained: { type: integer, description: 'Counts the files that the site had delivered, and that were not processed at its last report.' }
        inboxes: { type: array, items: { $ref: '#/components/schemas/SiteInbox' }, description: 'Has the site''s collectors. They stay in the table, so that files wait for a new device.' }
        reserved: { type: array, items: { type: string }, description: 'Has the clusters in which files wait for an inbox that the site has never opened. A revocation releases these queues, and a replacement passes them to the new invitation.' }
        for_workers: { type: boolean, description: 'Set if the name is that of an invitation for workers. Inboxes is then empty, because they vanish.' }
    RevokedSites:
      description: 'The response to POST /v1/sites/revoke.'
      type: object
      required: [sites]
      properties:
        sites: { type: array, items: { $ref: '#/components/schemas/RevokedSite' }, description: 'sorted by name' }
        dry_run: { type: boolean }
    RunningJob:
      description: 'A running attempt.'
      type: object
      required: [name, spool, cluster, collector, worker]
      properties:
        name: { type: string }
        spool: { type: string, description: 'the outbox' }
        cluster: { type: string }
        collector: { type: string, description: 'the id of the inbox' }
        worker: { type: string, description: 'the name of its node, or else that id' }
        host: { type: string, description: 'the host name, or else the worker''s IP address' }
        attempt: { type: integer, description: 'starts at 1, and includes the attempts at earlier workers' }
        running_s: { type: number }
        last_output: { type: string, description: 'The last line that the command has printed. Only a caller with the scope admin gets it.' }
    SenderRate:
      description: 'The average rate of the last minute from one sender into one inbox.'
      type: object
      required: [collector, files_per_s]
      properties:
        collector: { type: string }
        node: { type: string, description: 'id of the sending node, if it is known' }
        site: { type: string, description: 'the name that the sender''s token was issued for' }
        files_per_s: { type: number }
        bytes_per_s: { type: number }
    SentEvent:
      description: 'An event that a webhook has received.'
      type: object
      required: [state, age_ms]
      properties:
        state: { type: string, description: 'equal for two events of which the second would report nothing new' }
        age_ms: { type: integer, format: int64, description: 'time since it was sent' }
    SharedSettings:
      description: 'The response to GET /v1/internal/settings. It has a checksum of each setting that all members should share. A checksum is empty if the setting is absent.'
      type: object
      properties:
        expect: { type: string }
        notify: { type: string, description: 'too short to identify a webhook''s URL' }
        webhooks: { type: integer, description: 'The number of webhooks.' }
        expectations: { type: object, additionalProperties: { type: string }, description: 'Has each entry of expect as a value of the flag --expect, by name.' }
    Site:
      description: 'A client node, as the members know it from its last report. Times are in UTC, by the clock of the responding member.'
      type: object
      required: [name, node_id, last_contact, backlog, dead, status]
      properties:
        name: { type: string, description: 'Unique among the sites and members. A site that asks for a name in use gets the suffix ~ and its node id. The node id stands for a name that the member does not know yet.' }
        node_id: { type: string }
        verified: { type: boolean, description: 'Set if the name comes from the site''s token instead of its configuration.' }
        version: { type: string, description: 'empty if the site has sent no report' }
        windows: { type: boolean, description: 'the site has reported that it runs `windows`' }
        worker_of: { type: string, description: 'The name of the invitation if the site is a worker of the command work. Such a site may vanish.' }
        host: { type: string, description: 'the host name that such a worker has reported' }
        first_seen: { type: string, format: date-time, description: 'the first contact of this machine; omitted if it is unknown' }
        last_contact: { type: string, format: date-time }
        silent: { type: boolean, description: 'the site has missed three heartbeats' }
        address: { type: string, description: 'the IP address that the last contact came from' }
        server: { type: string, description: 'name of the member that had the last contact' }
        restored: { type: string, format: date-time, description: 'The time of a restore since which the site has had no contact. The site then counts as silent, and its last contact and its report come from the backup.' }
        redundancy: { $ref: '#/components/schemas/SiteRedundancy' }
        cut_off: { type: boolean, description: 'Set if the site has fallen silent together with others, and the members have probably lost their own link.' }
        clock_offset_s: { type: integer, format: int64, description: 'How many seconds the site''s clock is ahead, or behind if it is negative. It is omitted up to 5 minutes.' }
        reported: { type: string, format: date-time, description: 'When a member received the site''s figures. A site sends them only after a change.' }
        backlog: { type: integer, description: 'files that wait in the site''s outboxes' }
        oldest: { type: string, format: date-time, description: 'since when the oldest of these files has waited' }
        dead: { type: integer, description: 'dead letters in the site''s outboxes and inboxes' }
        retained: { $ref: '#/components/schemas/Retained' }
        last_sent: { type: string, format: date-time, description: 'When a member last published a file from the site, and `last_received` is when the site last acknowledged a file from a member. Files between two sites do not count.' }
        last_received: { type: string, format: date-time }
        status: { $ref: '#/components/schemas/Condition' }
        reason: { type: string, description: 'why the status is not ok' }
        remedy: { type: string, description: 'what an operator can do' }
        reason_code: { type: string, description: 'the kind of problem, as in the node''s status' }
        detail: { $ref: '#/components/schemas/ConditionDetail' }
        since: { type: string, format: date-time, description: 'when the status became waiting or stuck' }
        late: { type: array, items: { type: string }, description: 'Has the names of the expectations whose file is overdue from the site. It does not affect `status`, because an expectation reports all of its late senders as one problem. Only the list of sites has it.' }
        token: { type: string, description: 'id of the site''s token' }
        token_expires: { type: string, format: date-time, description: 'Omitted if the site has no token. If the site is silent or its renewed token has expired, and the token in its token file lasts longer, it is the expiry of that token.' }
        revoked: { type: boolean, description: 'the token is revoked' }
        collectors: { type: array, items: { type: string }, description: 'ids of the site''s collectors, sorted' }
        rights: { $ref: '#/components/schemas/SiteRights' }
        managed: { type: string, description: 'all, token or off, as in the site''s report' }
        applies_send_options: { type: boolean, description: 'Set by every site that has a token. Version 0.12.0 asks for an upgrade without it.' }
        unopened: { type: array, items: { type: string }, description: 'Has at most 16 scopes of the site''s token, such as send:sales, that have no outbox or inbox.' }
        overridden: { type: array, items: { type: string }, description: 'Has at most 16 clusters whose outbox or inbox differs from the options in `rights`, because the site''s own entry wins.' }
        own_options: { type: object, additionalProperties: { type: array, items: { type: string } }, description: 'Maps at most 16 clusters to the inbox options that were chosen at the site. A new device inherits them.' }
        own_entries: { type: array, items: { type: string }, description: 'Has at most 16 flags of join, such as `--copy photos=DIRECTORY,tree`, for the entries of the site''s configuration that an invitation cannot recreate.' }
        fixed_options: { type: object, additionalProperties: { type: object, additionalProperties: { type: string } }, description: 'Maps scopes, such as collect:work, to the options that the site''s own configuration decides, with their values. It is omitted if the site has not reported them.' }
        sends: { type: array, items: { $ref: '#/components/schemas/SiteQueue' }, description: 'Has the clusters that the site''s outboxes have queues for, sorted by name.' }
        stages: { type: array, items: { $ref: '#/components/schemas/Stage' }, description: 'Has the jobs of the site''s outboxes for at most 32 clusters.' }
        failed_at: { type: object, additionalProperties: { type: integer }, description: 'Counts the site''s failed jobs by the cluster at which they have failed, which may be a later stage.' }
        spools: { type: array, items: { $ref: '#/components/schemas/Spool' }, description: 'Has the name, kind, counts and condition of at most 16 outboxes and inboxes, and the accounts of the outboxes.' }
    SiteAdoption:
      description: 'The body of POST /v1/sites/adopt.'
      type: object
      properties:
        network: { type: string, description: 'The id of the network to continue. Without it, the member uses the id that the sites state.' }
        revoke: { type: array, items: { type: string }, description: 'Has the site names or the ids of the tokens that are recorded as revoked.' }
        force: { type: boolean, description: 'Changes the network id although other sites use the current id. Those sites then reject the member.' }
        dry_run: { type: boolean, description: 'describe the effect without changing anything' }
        form_only: { type: boolean, description: 'Makes a member that waits for its network form one and adopt nothing, so that a snapshot can be restored first.' }
    SiteBeat:
      description: 'The last heartbeat of a site''s collector.'
      type: object
      required: [at, every_ms]
      properties:
        at: { type: string, format: date-time }
        every_ms: { type: integer, format: int64 }
    SiteChange:
      description: 'The body of POST /v1/sites/rights. Rights and options that it does not name stay as they are.'
      type: object
      required: [sites]
      properties:
        sites: { type: array, items: { type: string }, description: 'Has names, node ids, or patterns with *, ? and [...]. Case is ignored. Each must match a site.' }
        send: { type: array, items: { type: string }, description: 'clusters that the sites may send to from now on' }
        collect: { type: array, items: { type: string }, description: 'clusters that the sites may collect for from now on' }
        stop_send: { type: array, items: { type: string }, description: 'clusters that they may no longer send to' }
        stop_collect: { type: array, items: { type: string }, description: 'clusters that they may no longer collect for; the options return with the right' }
        send_options: { type: object, additionalProperties: { type: object, additionalProperties: { type: string } }, description: 'Maps clusters to the settings of their outboxes: ordered, rate, send_window or keep. An empty value restores the default. Semicolons separate several windows.' }
        options: { type: object, additionalProperties: { type: array, items: { type: string } }, description: 'Maps clusters to the options that their inboxes have from now on: by-sender, processed, replace, results or worker.' }
        stop_options: { type: object, additionalProperties: { type: array, items: { type: string } }, description: 'options that the inboxes no longer have' }
        subdirectories: { type: boolean, description: 'whether outboxes and inboxes include subdirectories' }
        renew: { type: boolean, description: 'Switches the sites to tokens that renew themselves. A site whose token has a chosen expiry is switched only if `sites` has its name instead of a pattern.' }
        lifetime: { type: string, example: '8760h', description: 'The lifetime of each renewed token. It needs `renew`. The default is the current one, or a year.' }
        dry_run: { type: boolean, description: 'report the changes without making them' }
    SiteChanged:
      description: 'The effect of a `SiteChange` on one site.'
      type: object
      required: [name, changed, before, after]
      properties:
        name: { type: string }
        changed: { type: boolean }
        skipped: { type: string, description: 'Says why the change cannot be made for this site, and what to do.' }
        before: { $ref: '#/components/schemas/SiteRights' }
        after: { $ref: '#/components/schemas/SiteRights' }
        removed_collectors: { type: array, items: { type: string }, description: 'Has the ids of the collectors that leave the table with a withdrawn right.' }
        overridden: { type: object, additionalProperties: { type: array, items: { type: string } }, description: 'Maps scopes, such as collect:work, to the options of the change that have no effect, because the site''s own configuration gives them another value. After still has the chosen values.' }
        silent: { type: boolean, description: 'Set if the site is out of contact or has not joined yet. It catches up at its next contact.' }
    SiteClaim:
      description: 'Says since when a site has asked for a name without interruption.'
      type: object
      required: [since]
      properties:
        name: { type: string, description: 'in lower case; omitted while the site has no name' }
        since: { type: string, format: date-time }
        after: { type: string, format: date-time, description: 'The start of the site''s previous request for a name. Requests that began no later than that have ended.' }
    SiteInbox:
      description: 'A collector of a revoked site.'
      type: object
      required: [cluster, collector]
      properties:
        cluster: { type: string }
        collector: { type: string, description: 'its id' }
        fails_over: { type: boolean, description: 'Set if other collectors of the cluster take the files of unordered outboxes, because the cluster has the mode one or key.' }
    SiteInvitation:
      description: 'The response to POST /v1/invitations.'
      type: object
      required: [servers]
      properties:
        invitation: { type: string, description: 'The secret text for ''bucket-relay join'' or ''bucket-relay work''. It cannot be retrieved later. A dry run omits it.' }
        token_id: { type: string }
        servers: { type: array, items: { type: string }, description: 'https URLs' }
        warnings: { type: array, items: { type: string }, description: 'what may keep the site from working' }
        expires: { type: string, format: date-time, description: 'When the invitation ends. It is omitted if its token renews itself, and by a dry run.' }
        structures: { type: object, additionalProperties: { $ref: '#/components/schemas/ConditionDetail' }, description: 'Has the structure of the warnings.' }
        replaces: { $ref: '#/components/schemas/RevokedSite' }
    SiteList:
      description: 'The response to GET /v1/sites.'
      type: object
      required: [sites]
      properties:
        sites: { type: array, items: { $ref: '#/components/schemas/Site' }, description: 'sorted by name' }
        members: { type: array, items: { $ref: '#/components/schemas/MemberAddresses' }, description: 'Has the addresses that the members announce to the sites.' }
    SiteQueue:
      description: 'Counts the files that a site has queued for one cluster.'
      type: object
      required: [cluster, queued]
      properties:
        cluster: { type: string }
        queued: { type: integer }
    SiteReach:
      description: 'A site''s report of the addresses that it has stored and tested.'
      type: object
      properties:
        opted_out: { type: boolean, description: 'the site uses only network.servers' }
        members: { type: array, items: { type: string }, description: 'names of the members that the site reaches, sorted' }
        working: { type: array, items: { type: string }, description: 'URLs, sorted' }
        failing: { type: array, items: { type: string }, description: 'URLs, sorted' }
    SiteRecord:
      description: 'A member''s record of one site. Members also store it in their data directories.'
      type: object
      required: [node_id, contact]
      properties:
        node_id: { type: string }
        contact: { type: string, format: date-time, description: 'The time of the last contact or of the removal. It grows with each of them, even if the clocks of the members differ. The record with the later time wins.' }
        age_ms: { type: integer, format: int64, description: 'time since `contact`, by the sender''s monotonic clock' }
        first_seen: { type: string, format: date-time }
        every_ms: { type: integer, format: int64, description: 'interval between contacts' }
        silent: { type: boolean }
        removed: { type: boolean }
        address: { type: string }
        server: { type: string }
        removed_name: { type: string, description: 'The `token_name` that a removed site had.' }
        restored: { type: string, format: date-time, description: 'As in `Site`. Of two records with the same contact, the one without it wins.' }
        token: { type: string, description: 'id of the token' }
        token_name: { type: string, description: 'the name that the token was issued for' }
        worker_of: { type: string, description: 'as in `Site`; a removed worker keeps it' }
        token_expires: { type: string, format: date-time }
        token_revision: { type: integer, format: int64, description: 'of the rights in the token' }
        token_key: { type: string, description: 'id of the network key that signed the token' }
        token_rights: { $ref: '#/components/schemas/TokenRights' }
        claim: { $ref: '#/components/schemas/SiteClaim' }
        token_claim: { $ref: '#/components/schemas/SiteClaim' }
        last_sent: { type: string, format: date-time, description: 'And `last_received` are as in `Site`. The later time wins, whichever record has the later contact.' }
        last_received: { type: string, format: date-time }
        clock_offset_s: { type: integer, format: int64, description: 'as in `Site`' }
        observed: { type: string, format: date-time, description: 'Since when `absences` has been recorded.' }
        absences: { type: array, items: { type: integer, format: int64 }, description: 'Has the starts of the site''s recent long silences, in seconds since 1970.' }
        runs: { type: array, items: { $ref: '#/components/schemas/SiteRun' }, description: 'Has the site''s recent processes. They are merged one by one, whichever record has the later contact.' }
        beats: { type: object, additionalProperties: { $ref: '#/components/schemas/SiteBeat' }, description: 'by collector id' }
        report: { $ref: '#/components/schemas/StoredReport' }
    SiteRecords:
      description: 'The body of POST /v1/internal/sites, with which members share what they know.'
      type: object
      required: [sites]
      properties:
        sites: { type: array, items: { $ref: '#/components/schemas/SiteRecord' } }
        addresses: { type: array, items: { $ref: '#/components/schemas/AddressRecord' } }
    SiteRedundancy:
      description: 'Says why a site cannot use all addresses of the members.'
      type: object
      required: [cause]
      properties:
        cause: { type: string, description: 'opted-out, no-token, pending or unreachable' }
        depends_on: { type: string, description: 'Names the only member that the site is known to reach. It is omitted if the site reaches several, and in a network of one member.' }
        missing: { type: array, items: { type: string }, description: 'URLs of members that the site has not confirmed' }
        unreachable: { type: array, items: { type: string }, description: 'URLs of running members that the site has and cannot reach' }
    SiteReplacement:
      description: 'The body of POST /v1/sites/{site}/replace. The new token has the site''s current rights, and those that the request adds.'
      type: object
      properties:
        send: { type: array, items: { type: string }, description: 'further clusters that the site may send to' }
        collect: { type: array, items: { type: string }, description: 'further clusters that the site may collect for' }
        send_options: { type: object, additionalProperties: { type: object, additionalProperties: { type: string } }, description: 'Maps clusters to the settings of their outboxes: ordered, rate, send_window or keep. An empty value restores the default.' }
        options: { type: object, additionalProperties: { type: array, items: { type: string } }, description: 'Maps clusters to further options of their inboxes: by-sender, processed, replace, results or worker.' }
        subdirectories: { type: boolean, description: 'Turns the option on. It stays on if the site has it.' }
        valid: { type: string, example: '720h', description: 'Gives the new token a fixed lifetime. Without it, the token keeps a fixed end that the site has not reached yet, and otherwise renews itself.' }
        dry_run: { type: boolean, description: 'describe the effect without revoking or creating a token' }
    SiteReport:
      description: 'The optional body of POST /v1/watch: the state of a client node. It has ages instead of times, because the clock of a site may be wrong. Members ignore unknown fields.'
      type: object
      required: [name, version, status]
      properties:
        name: { type: string, description: 'from the configuration; a name in the token takes precedence' }
        version: { type: string }
        level: { type: integer, description: 'the highest feature level that the site supports; 0.12.0 omits it' }
        windows: { type: boolean, description: 'the site runs `windows`' }
        host: { type: string, description: 'The host name of a worker of the command work. Other sites omit it.' }
        managed: { type: string, description: 'Says what the site accepts from the network: all, token (it has no base directory) or off (it has opted out of outboxes and inboxes). A site without a token omits it.' }
        applies_send_options: { type: boolean, description: 'Set by every site that has a token. Version 0.12.0 asks for an upgrade without it.' }
        unopened: { type: array, items: { type: string }, description: 'Has at most 16 scopes of the site''s token, such as send:sales, that have no outbox or inbox.' }
        overridden: { type: array, items: { type: string }, description: 'Has at most 16 clusters whose outbox or inbox differs from the options of the token, because the site''s own entry wins.' }
        own_options: { type: object, additionalProperties: { type: array, items: { type: string } }, description: 'Maps at most 16 clusters to the inbox options that the site''s own entry has and its token lacks.' }
        own_entries: { type: array, items: { type: string }, description: 'Has at most 16 flags of join, such as `--copy photos=DIRECTORY,tree`, for the entries of the site''s configuration that an invitation cannot recreate.' }
        fixed_options: { type: object, additionalProperties: { type: object, additionalProperties: { type: string } }, description: 'Maps at most 16 scopes, such as collect:work, to the options that the site''s own configuration decides, with their values. It is omitted by a site whose options exceed the limits.' }
        fallback_expires: { type: string, format: date-time, description: 'The expiry of the token in the site''s token file. It is omitted unless that token outlasts the site''s renewed token.' }
        stored_key: { type: string, description: 'The id of the network key whose token the site would use after a restart.' }
        unlisted_revocations: { type: array, items: { type: string }, description: 'Has at most 32 ids of tokens that an earlier table of the site listed as revoked, and the current one does not.' }
        reach: { $ref: '#/components/schemas/SiteReach' }
        files: { type: integer, description: 'queued or in flight; for the site, only in outboxes' }
        oldest_s: { type: integer, format: int64, description: 'age of the oldest of these files in seconds' }
        dead: { type: integer, description: 'dead letters' }
        status: { $ref: '#/components/schemas/Condition' }
        reason: { type: string }
        remedy: { type: string }
        reason_code: { type: string, description: 'the kind of problem, as in the node''s status' }
        detail: { $ref: '#/components/schemas/ConditionDetail' }
        since_s: { type: integer, format: int64, description: 'seconds since the status became waiting or stuck' }
        retained: { $ref: '#/components/schemas/Retained' }
        spools: { type: array, items: { $ref: '#/components/schemas/SiteSpool' }, description: 'Has at most 16 outboxes and inboxes. Those with the worst status come first.' }
        sends: { type: array, items: { $ref: '#/components/schemas/SiteQueue' }, description: 'at most 32' }
        jobs: { $ref: '#/components/schemas/SiteStages' }
    SiteRevocation:
      description: 'The body of POST /v1/sites/revoke.'
      type: object
      required: [sites]
      properties:
        sites: { type: array, items: { type: string }, description: 'Has names, node ids or patterns such as shop-*. Each must match at least one site.' }
        dry_run: { type: boolean, description: 'describe the effect without revoking anything' }
    SiteRights:
      description: 'Says what the network lets a site do. The cluster * stands for all clusters.'
      type: object
      properties:
        send: { type: array, items: { type: string }, description: 'clusters, sorted' }
        collect: { type: array, items: { type: string }, description: 'clusters, sorted' }
        send_options: { type: object, additionalProperties: { type: object, additionalProperties: { type: string } }, description: 'Maps clusters to the settings of their outboxes: ordered, rate, send_window or keep.' }
        options: { type: object, additionalProperties: { type: array, items: { type: string } }, description: 'Maps clusters to the options of their inboxes: by-sender, processed, replace, results or worker.' }
        subdirectories: { type: boolean, description: 'its outboxes and inboxes include subdirectories' }
        renews: { type: boolean, description: 'the site gets a new token before its token expires' }
        lifetime: { type: string, example: '8760h0m0s', description: 'The lifetime of each token of a site that renews.' }
        expires: { type: string, format: date-time, description: 'The hard limit of a site that does not renew.' }
        state: { type: string, description: 'Current if the site''s token has these rights, pending if the site has yet to fetch that token, and differs if its token has changes that the network has lost. Only the list of sites has it.' }
    SiteRun:
      description: 'One process of a site, from its start to its stop. Two runs that overlap are two machines with one identity.'
      type: object
      required: [id, since]
      properties:
        id: { type: string, description: 'chosen by the site' }
        address: { type: string, description: 'IP address' }
        since: { type: string, format: date-time, description: 'the first contact; the earlier time wins' }
        changed: { type: string, format: date-time, description: 'The time of the last change of `address` or `connected`. The later time wins.' }
        age_ms: { type: integer, format: int64, description: 'time since `changed`, by the sender''s monotonic clock' }
        connected: { type: boolean, description: 'Set from a poll until a member notices that the polls have stopped.' }
        clone: { type: boolean, description: 'Set for good once an earlier run has been alive after this run''s first contact.' }
    SiteSpool:
      description: 'An outbox or inbox in a `SiteReport`.'
      type: object
      required: [name, kind, status]
      properties:
        name: { type: string }
        kind: { type: string, description: 'outbox or inbox' }
        files: { type: integer, description: 'queued or in flight; for the site, only in outboxes' }
        oldest_s: { type: integer, format: int64, description: 'age of the oldest of these files in seconds' }
        dead: { type: integer, description: 'dead letters' }
        status: { $ref: '#/components/schemas/Condition' }
        reason: { type: string }
        remedy: { type: string }
        reason_code: { type: string, description: 'the kind of problem, as in the node''s status' }
        detail: { $ref: '#/components/schemas/ConditionDetail' }
        since_s: { type: integer, format: int64, description: 'seconds since the status became waiting or stuck' }
        retained: { $ref: '#/components/schemas/Retained' }
        path: { type: string, description: 'of the outbox, or of the directory that is copied into it' }
        copied: { type: boolean, description: 'the files stay in that directory' }
        account: { $ref: '#/components/schemas/Account' }
        left_out: { type: array, items: { $ref: '#/components/schemas/LeftOut' }, description: 'Has at most 5 reasons. If the site has more, the last has the kind other and counts the rest.' }
        work: { $ref: '#/components/schemas/Work' }
        clusters: { type: array, items: { type: string }, description: 'Has at most 4 clusters that the rules of an outbox name. It is set only if a worker writes to the outbox.' }
    SiteStages:
      description: 'Has the stages of a `SiteReport` by field, which takes fewer JSON entries than a list of objects.'
      type: object
      properties:
        unfinished: { type: object, additionalProperties: { type: integer }, description: 'by cluster; it has all clusters of the site' }
        failed: { type: object, additionalProperties: { type: integer }, description: 'by cluster' }
        at_least: { type: array, items: { type: string }, description: 'the clusters whose files are not all counted or routed yet' }
        held: { type: string, description: 'Has the held files by cluster, as a URL query such as a=2&b=3. That takes one JSON entry for all clusters.' }
        failed_at: { type: string, description: 'Has the failed jobs by the cluster at which they have failed, in the same form.' }
    SitesChanged:
      description: 'The response to POST /v1/sites/rights.'
      type: object
      required: [sites]
      properties:
        dry_run: { type: boolean }
        sites: { type: array, items: { $ref: '#/components/schemas/SiteChanged' }, description: 'all matching sites, sorted by name' }
    Speed:
      description: 'The average traffic of the last ten seconds, before compression.'
      type: object
      required: [out_bytes_per_s, in_bytes_per_s]
      properties:
        out_bytes_per_s: { type: number }
        in_bytes_per_s: { type: number }
    Spool:
      description: 'The state of one outbox or inbox. The numbers are current values from the spool itself, and count files unless the name says otherwise.'
      type: object
      required: [name, kind, path, queued, in_flight, dead, oldest_s, targets]
      properties:
        name: { type: string }
        kind: { type: string, description: 'outbox or inbox' }
        path: { type: string }
        closed: { type: boolean, description: 'Set for a directory that is no longer an outbox, and has files. Queued counts them, up to 10,000.' }
        options: { type: array, items: { type: string }, description: 'Has the settings that differ from their defaults, such as rate=2MB/s. It omits the id, address and port of an inbox.' }
        clusters: { type: array, items: { type: string }, description: 'Has the clusters that the rules of an outbox name.' }
        queued: { type: integer, description: 'outbox: files that wait, claimed or not; inbox: partial uploads' }
        in_flight: { type: integer, description: 'being sent, or being received' }
        dead: { type: integer, description: 'dead letters' }
        oldest_s: { type: number, description: 'age of the oldest queued file in seconds, 0 when none' }
        retained: { $ref: '#/components/schemas/Retained' }
        stages: { type: array, items: { $ref: '#/components/schemas/Stage' }, description: 'Has the jobs of an open outbox for each cluster that its rules can select or that it has files for.' }
        failed_at: { type: object, additionalProperties: { type: integer }, description: 'Counts the failed jobs of an outbox by the cluster at which they have failed, which may be a later stage.' }
        state: { type: string, description: 'why the spool does not work; empty if it works' }
        targets: { type: array, items: { $ref: '#/components/schemas/Target' }, description: 'outbox: one per collector, sorted by name or else by id' }
        pools: { type: array, items: { $ref: '#/components/schemas/Queue' }, description: 'outbox: the queues with files that wait for any collector of a cluster' }
        waiting: { type: array, items: { $ref: '#/components/schemas/Waiting' }, description: 'outbox: files not yet offered to any collector' }
        rejected: { type: array, items: { $ref: '#/components/schemas/Waiting' }, description: 'outbox: entries that cannot be claimed as they are' }
        account: { $ref: '#/components/schemas/Account' }
        left_out: { type: array, items: { $ref: '#/components/schemas/LeftOut' }, description: 'outbox: entries that are not sent, and are no problem' }
        notes: { type: array, items: { type: string }, description: 'active fallbacks, such as working without leases' }
        fetchers: { type: array, items: { $ref: '#/components/schemas/Fetcher' }, description: 'outbox: the processes of ''bucket-relay fetch'' that fill it' }
        copy: { $ref: '#/components/schemas/Copy' }
        disk: { $ref: '#/components/schemas/Disk' }
        status: { $ref: '#/components/schemas/Condition' }
        reason: { type: string, description: 'why the status is not ok' }
        remedy: { type: string, description: 'what an operator can do' }
        detail: { $ref: '#/components/schemas/ConditionDetail' }
        since: { type: string, format: date-time, description: 'when the status became waiting or stuck, in UTC' }
        reason_code: { type: string, description: 'the kind of problem, as in the node''s status' }
        source: { type: string, description: 'the kind of part that has the problem, as in the node''s status' }
        inbox: { $ref: '#/components/schemas/InboxCounts' }
        outbox: { $ref: '#/components/schemas/OutboxCounts' }
        each: { $ref: '#/components/schemas/EachCounts' }
        work: { $ref: '#/components/schemas/Work' }
        collector_name: { type: string, description: 'The cluster and the node of an inbox, such as `prices on shop-4`. It is omitted if the node''s name is unknown.' }
    Spools:
      description: 'The response to GET /v1/spools: every outbox and inbox of the node, in configuration order.'
      type: object
      required: [spools]
      properties:
        spools: { type: array, items: { $ref: '#/components/schemas/Spool' } }
        nodes: { type: array, items: { $ref: '#/components/schemas/NodeSpools' }, description: 'Lists all nodes of the network, including this one. It is set only with ?all.' }
    Stage:
      description: 'Counts the jobs that one sender has for one cluster. In mode all, it counts the jobs of the inbox that has most.'
      type: object
      required: [cluster]
      properties:
        cluster: { type: string }
        unfinished: { type: integer, description: 'Counts the files that are unsent, wait at an inbox or are running. It excludes failed files, because further workers would not finish them. An inbox that reports no outcomes finishes a file with its receipt.' }
        failed: { type: integer, description: 'files that are dead letters at their consumers' }
        at_least: { type: boolean, description: 'the sender has files that it has not counted or routed yet' }
        held: { type: integer, description: 'How many of the unfinished files stay unsent because of a pause or a closed send window.' }
    StageGap:
      description: 'A node that a `StageList` covers only in part.'
      type: object
      required: [node, reason]
      properties:
        node: { type: string }
        reason: { type: string, description: 'a phrase that follows the name, such as "does not respond"' }
        may_hide_failures: { type: boolean, description: 'Set unless the node is a worker of the command work, which keeps no failed jobs.' }
    StageJobs:
      description: 'Describes a stage, which is a cluster with workers.'
      type: object
      required: [name, waiting, running, failed, per_minute]
      properties:
        name: { type: string }
        to: { type: array, items: { type: string }, description: 'the clusters of the results' }
        commands: { type: array, items: { type: string }, description: 'the names of the workers'' programs, without arguments' }
        workers: { type: array, items: { type: string }, description: 'the hosts of the workers, each once' }
        waiting: { type: integer, description: 'jobs at their senders, and jobs that a worker has not begun' }
        running: { type: integer }
        failed: { type: integer, description: 'Counts the jobs that have failed at this stage, even if they have entered the chain at an earlier one.' }
        per_minute: { type: number, description: 'jobs that were done in the last minute' }
        at_least: { type: boolean, description: 'a sender has files that it has not counted yet' }
        slowest: { type: boolean, description: 'Set for the stage that holds up its chain.' }
        failed_from: { type: array, items: { $ref: '#/components/schemas/FailedJobs' }, description: 'Has the senders that keep the failed jobs, the one with most first.' }
    StageList:
      description: 'The response to GET /v1/stages: the jobs of all members and sites, by the stage at which they are.'
      type: object
      required: [stages]
      properties:
        stages: { type: array, items: { $ref: '#/components/schemas/StageJobs' }, description: 'chain by chain, in the order in which files pass them' }
        gaps: { type: array, items: { $ref: '#/components/schemas/StageGap' }, description: 'Names up to 20 nodes whose figures are missing or outdated, and `more_gaps` counts the others.' }
        more_gaps: { type: integer }
    StageRequest:
      description: 'The body of POST /v1/stages, with which a member admits a worker on its own machine.'
      type: object
      required: [from]
      properties:
        from: { type: string, description: 'the pool of the jobs; it is created if needed' }
        to: { type: string, description: 'the cluster of the results; a last stage has none' }
        dry_run: { type: boolean, description: 'Checks the request without creating a token or a pool.' }
    Status:
      description: 'The response to GET /v1/status: the node''s identity and state. Fields that do not apply to its kind of network are empty.'
      type: object
      required: [version, node_id, name, network_id, role, leader, index, ready, reason, uptime_s, insecure]
      properties:
        version: { type: string }
        node_id: { type: string }
        name: { type: string }
        network_id: { type: string }
        network_generation: { type: integer, format: int64, description: 'Grows with each restore, recovery or adoption. Only members report it, and only after the first.' }
        role: { $ref: '#/components/schemas/Role' }
        leader: { type: string, description: 'name of the leader' }
        index: { type: integer, format: int64, description: 'index of the node''s copy of the table' }
        ready: { type: boolean }
        reason: { type: string, description: 'why it is not ready; empty if it is ready' }
        uptime_s: { type: number }
        insecure: { type: boolean, description: 'the node listens beyond loopback without a network key' }
        warnings: { type: array, items: { type: string }, description: 'human-readable sentences' }
        structures: { type: object, additionalProperties: { $ref: '#/components/schemas/ConditionDetail' }, description: 'Has the structure of the warnings.' }
        keys: { type: array, items: { type: string }, description: 'Has the ids of the network keys in effect, newest first. Sites omit it.' }
        plain_clients: { type: array, items: { $ref: '#/components/schemas/PlainClient' }, description: 'The clients that connected without encryption since the node started, most recent first.' }
        plain_requests: { type: integer, format: int64, description: 'Counts the requests that arrived without encryption. Only a node with a network key reports it.' }
        https: { $ref: '#/components/schemas/Certificate' }
        tunnels: { type: array, items: { $ref: '#/components/schemas/TunnelStatus' }, description: 'one for each server of a node with network.tunnel' }
        loaded: { type: string, format: date-time, description: 'When the node last applied a configuration, at startup or by a reload.' }
        not_reloaded: { type: string, description: 'Explains why a later reload was rejected. It is empty if none was.' }
        needs_restart: { type: array, items: { type: string }, description: 'Lists the changed settings that take effect only after a restart.' }
        pauses: { type: array, items: { $ref: '#/components/schemas/Pause' } }
        missed_events: { type: integer, format: int64, description: 'Counts the file events since the node started that are missing from its history.' }
        local_rejections: { type: integer, format: int64, description: 'Counts the requests and connections of other local users that the node has rejected.' }
        disk: { $ref: '#/components/schemas/Disk' }
        failing_webhooks: { type: integer, description: 'Counts the webhooks whose last notification failed. Warnings has the causes.' }
        expectations: { type: array, items: { $ref: '#/components/schemas/Expectation' }, description: 'Has a result for each entry of the member''s setting expect, in the order of that setting.' }
        status: { $ref: '#/components/schemas/Condition' }
        why: { type: string, description: 'why the status is not ok' }
        remedy: { type: string, description: 'what an operator can do' }
        detail: { $ref: '#/components/schemas/ConditionDetail' }
        since: { type: string, format: date-time, description: 'when the status became waiting or stuck, in UTC' }
        reason_code: { type: string, description: 'Identifies the kind of problem, such as paused, stranded or dead-letters. The manual lists all codes.' }
        source: { type: string, description: 'The kind of part that has the problem: node, outbox, inbox, queue, expect or fleet. It is omitted if the status is ok.' }
    Step:
      description: 'One event in a file''s history or, if `now` is set, the file''s current location.'
      type: object
      required: [node, step, name]
      properties:
        at: { type: string, format: date-time, description: 'The time of the event, by the node''s clock. If `now` is set, it is when the current state began, if known.' }
        now: { type: boolean, description: 'this step is the file''s current location' }
        node: { type: string, description: 'name of the reporting node' }
        step: { type: string, description: 'One of fetched, taken, delivered, received, moved, withdrawn, set-aside, retried, removed, vanished, waiting, not-taken, unread, tried, results, dropped, retained, processed, failed and discarded.' }
        name: { type: string }
        published_as: { type: string, description: 'the name in the inbox, if it differs from `name`' }
        id: { type: string }
        size: { type: integer, format: int64, description: 'in bytes' }
        sha256: { type: string }
        spool: { type: string, description: 'the outbox, or the collector of the inbox' }
        queue: { type: string, description: 'name of the queue' }
        to: { type: string, description: 'the queue that the file was moved to' }
        peer: { type: string, description: 'name or id of the destination or source node' }
        from: { type: string, description: 'the URL of a fetched file' }
        attempts: { type: integer, description: 'attempts so far' }
        collector_name: { type: string, description: 'Names the collector of `queue`, and `to_name` the collector of `to`, such as `prices on shop-4`. They are omitted if the node''s name is unknown.' }
        to_name: { type: string }
        claimed_hops: { type: array, items: { type: string }, description: 'Lists the other nodes that a received file has passed, according to its source.' }
        peer_verified: { type: boolean, description: 'Reports that the source of a received file has authenticated itself.' }
        copied: { type: boolean, description: 'Reports that `spool` is a copied directory, in which the file stays.' }
        taken_over: { type: boolean, description: 'Reports that the inbox already had the file from another program, so it was not sent.' }
        superseded: { type: boolean, description: 'Reports that the inbox has kept a newer version instead of the delivered or received file.' }
        winner: { type: string, description: 'Names the sender of that version, unless the version has the file''s content or comes from its outbox.' }
        saved_bytes: { type: integer, format: int64, description: 'The size of a delivered file minus the size of its patch, before compression. It is omitted if the file was sent whole.' }
        repeated: { type: boolean, description: 'Reports that the collector had already published a delivered file.' }
        retained: { type: boolean, description: 'Reports that the outbox keeps a delivered file until it is processed. For a waiting file, it reports an earlier delivery that the collector has yet to confirm again, as after a restart of the sender.' }
        worker: { type: boolean, description: 'Reports that the inbox of a delivered or received file is a worker, or that a file has moved between workers.' }
        possible_duplicate: { type: boolean, description: 'Reports that a delivered or received file may be at another collector too.' }
        outcome: { type: string, description: 'Set for the step retained. It is pending or failed, or processed or discarded while an ordered outbox waits for an earlier file. With failed, `reason` classifies the failure.' }
        results: { $ref: '#/components/schemas/Results' }
        result_of: { $ref: '#/components/schemas/Input' }
        reason: { type: string, description: 'for a delivered file, why the previous attempt failed' }
        remedy: { type: string, description: 'what the operator should do' }
        reason_code: { type: string, description: 'the kind of problem, as in the node''s status' }
        detail: { $ref: '#/components/schemas/ConditionDetail' }
        next: { type: string, format: date-time, description: 'time of the next attempt' }
    StoredReport:
      description: 'A site''s last report.'
      type: object
      required: [name, version, status, serial, at]
      properties:
        name: { type: string, description: 'from the configuration; a name in the token takes precedence' }
        version: { type: string }
        level: { type: integer, description: 'the highest feature level that the site supports; 0.12.0 omits it' }
        windows: { type: boolean, description: 'the site runs `windows`' }
        host: { type: string, description: 'The host name of a worker of the command work. Other sites omit it.' }
        managed: { type: string, description: 'Says what the site accepts from the network: all, token (it has no base directory) or off (it has opted out of outboxes and inboxes). A site without a token omits it.' }
        applies_send_options: { type: boolean, description: 'Set by every site that has a token. Version 0.12.0 asks for an upgrade without it.' }
        unopened: { type: array, items: { type: string }, description: 'Has at most 16 scopes of the site''s token, such as send:sales, that have no outbox or inbox.' }
        overridden: { type: array, items: { type: string }, description: 'Has at most 16 clusters whose outbox or inbox differs from the options of the token, because the site''s own entry wins.' }
        own_options: { type: object, additionalProperties: { type: array, items: { type: string } }, description: 'Maps at most 16 clusters to the inbox options that the site''s own entry has and its token lacks.' }
        own_entries: { type: array, items: { type: string }, description: 'Has at most 16 flags of join, such as `--copy photos=DIRECTORY,tree`, for the entries of the site''s configuration that an invitation cannot recreate.' }
        fixed_options: { type: object, additionalProperties: { type: object, additionalProperties: { type: string } }, description: 'Maps at most 16 scopes, such as collect:work, to the options that the site''s own configuration decides, with their values. It is omitted by a site whose options exceed the limits.' }
        fallback_expires: { type: string, format: date-time, description: 'The expiry of the token in the site''s token file. It is omitted unless that token outlasts the site''s renewed token.' }
        stored_key: { type: string, description: 'The id of the network key whose token the site would use after a restart.' }
        unlisted_revocations: { type: array, items: { type: string }, description: 'Has at most 32 ids of tokens that an earlier table of the site listed as revoked, and the current one does not.' }
        reach: { $ref: '#/components/schemas/SiteReach' }
        files: { type: integer, description: 'queued or in flight; for the site, only in outboxes' }
        oldest_s: { type: integer, format: int64, description: 'age of the oldest of these files in seconds' }
        dead: { type: integer, description: 'dead letters' }
        status: { $ref: '#/components/schemas/Condition' }
        reason: { type: string }
        remedy: { type: string }
        reason_code: { type: string, description: 'the kind of problem, as in the node''s status' }
        detail: { $ref: '#/components/schemas/ConditionDetail' }
        since_s: { type: integer, format: int64, description: 'seconds since the status became waiting or stuck' }
        retained: { $ref: '#/components/schemas/Retained' }
        spools: { type: array, items: { $ref: '#/components/schemas/SiteSpool' }, description: 'Has at most 16 outboxes and inboxes. Those with the worst status come first.' }
        sends: { type: array, items: { $ref: '#/components/schemas/SiteQueue' }, description: 'at most 32' }
        jobs: { $ref: '#/components/schemas/SiteStages' }
        serial: { type: string, description: 'chosen by the site' }
        at: { type: string, format: date-time, description: 'when a member received the report' }
    Subject:
      description: 'Something that a reason or remedy names, or an argument of a command.'
      type: object
      properties:
        kind: { type: string, description: 'Collector, inbox, queue, outbox, cluster, site, member, node, expect, path, outbox-dir, inbox-dir or command. An argument that the operator must choose has the kind choice, and any other argument has none.' }
        id: { type: string, description: 'the id of a collector, inbox or queue; otherwise the name or the word' }
        name: { type: string, description: 'what people read or type instead of the id, if that is known' }
    SurveyedNode:
      description: 'Says whether a list of problems covers a node. Sites are not listed, because members know their problems.'
      type: object
      required: [name]
      properties:
        name: { type: string }
        node_id: { type: string }
        error: { type: string, description: 'why the node''s problems are unknown; empty on success' }
        skipped: { type: boolean, description: 'Set for a node that has an inbox but is no member. It cannot be queried, which is not a fault.' }
        backlog: { $ref: '#/components/schemas/Backlog' }
    TableChange:
      description: 'The response to POST /v1/watch. Without `base`, it is a complete table. With `base`, it has only the clusters and collectors that are new or changed, and only the new ids of revoked tokens. It then omits the members unless they have changed.'
      type: object
      required: [index, clusters]
      properties:
        index: { type: integer, format: int64, description: 'Repeated in the Relay-Index header. A caller passes it to wait for the next change.' }
        network_id: { type: string, description: 'Identifies the network, because a different node may now respond at the same address. It is empty in a static network and for a node that is in no network.' }
        clusters: { type: object, additionalProperties: { $ref: '#/components/schemas/Cluster' } }
        revoked: { type: array, items: { type: string }, description: 'ids of revoked tokens, sorted' }
        grants: { type: array, items: { $ref: '#/components/schemas/Grant' }, description: 'Has the rights of sites, sorted by token id. Only members get all of them. A site gets those of the senders that it must reject, and its own while its token is out of date.' }
        has_leader: { type: boolean, description: 'whether the node knows a leader; omitted in a static network' }
        keys: { type: array, items: { type: string }, description: 'public names of a member''s network keys, the active one first' }
        members: { type: array, items: { $ref: '#/components/schemas/MemberAddresses' }, description: 'Has the addresses at which sites can reach the members, sorted by name. It is omitted without a network key.' }
        base: { type: string, description: 'The tag of the table that the change applies to. It is set only for a request with ?site.' }
        removed_clusters: { type: array, items: { type: string } }
        removed_collectors: { type: object, additionalProperties: { type: array, items: { type: string } }, description: 'Has the ids of the collectors that a remaining cluster has lost, by cluster.' }
        removed_revoked: { type: array, items: { type: string }, description: 'ids that are no longer listed as revoked' }
        same_grants: { type: boolean, description: 'the grants are omitted because they have not changed' }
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
        reason_code: { type: string, description: 'the kind of problem, as in the node''s status' }
        detail: { $ref: '#/components/schemas/ConditionDetail' }
        since: { type: string, format: date-time, description: 'when the status became waiting or stuck, in UTC' }
        delivered: { type: integer, format: int64, description: 'Counts the files that the collector has acknowledged to this outbox since the node started.' }
        delivered_bytes: { type: integer, format: int64, description: 'total size of those files' }
        wire_bytes: { type: integer, format: int64, description: 'Counts the bytes that the outbox has exchanged with the collector''s current address, in both directions. It is measured after compression, and includes retries, HTTP and any TLS between the outbox and the collector. It excludes TCP, IP and a tunnel''s own TLS, so it counts no TLS if the files are encrypted only by the tunnel.' }
        patched: { type: integer, format: int64, description: 'Counts the delivered files that were sent as patches.' }
        superseded: { type: integer, format: int64, description: 'Counts the delivered files of which the inbox had a newer version.' }
        saved_bytes: { type: integer, format: int64, description: 'The size of the patched files minus the size of their patches, before compression.' }
        limit: { type: integer, description: 'The number of requests that may be in flight to the collector. It adapts automatically between 1 and max_conn.' }
        at_least_once: { type: boolean, description: 'Set for a Node.js collector. That collector ignores ids, so it may publish a file twice if a response is lost.' }
        ordered: { type: boolean, description: 'the files are sent in order' }
        blocked_by: { type: string, description: 'The name of the first file of an ordered queue, if the collector rejects that file or the node cannot read it.' }
        retained: { $ref: '#/components/schemas/Retained' }
        processed: { type: integer, format: int64, description: 'And `discarded` count the retained files with that outcome since the node started.' }
        discarded: { type: integer, format: int64 }
        unprotected: { type: string, description: 'Explains why delivered files do not survive the loss of the collector''s machine, although the collector has `acknowledge: processed`. It is usually empty.' }
        collector_name: { type: string, description: 'The cluster and the node, such as `prices on shop-4`. It is omitted if the node''s name is unknown.' }
        host: { type: string, description: 'The host of a worker of the command work.' }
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
        reserved: { type: array, items: { type: string }, description: 'Has the clusters in which the request for a new token has created queues.' }
        site: { type: string, description: 'The name in the token. It is omitted if the network has no record of that site''s rights.' }
        renews: { type: boolean, description: 'Set if the site fetches new tokens with this id. Expires is then the latest expiry that any of them can have.' }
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
        site: { type: string, description: 'The name under which a client node with this token appears. It is optional, and excludes the scope admin.' }
        send_options: { type: object, additionalProperties: { type: object, additionalProperties: { type: string } }, description: 'Maps clusters to the settings of their outboxes: ordered, rate, send_window or keep. It needs `site`.' }
        renew: { type: boolean, description: 'Lets the site fetch a new token before its token expires. Valid is then the lifetime of each token.' }
        options: { type: object, additionalProperties: { type: array, items: { type: string } }, description: 'Maps clusters to the options of their inboxes: by-sender, processed, replace, results or worker.' }
        subdirectories: { type: boolean, description: 'the site''s outboxes and inboxes include subdirectories' }
        reserve: { type: boolean, description: 'Makes senders queue files for the site from now on, in each cluster of mode all that it may collect for. Members of version 0.12.0 reject the field.' }
        servers: { type: array, items: { type: string }, description: 'Has the https URLs in an invitation for workers. The members warn when too few of them are left.' }
    TokenRights:
      description: 'What a site''s token states. A member has verified its signature.'
      type: object
      required: [grant, made]
      properties:
        grant: { $ref: '#/components/schemas/Grant' }
        made: { type: string, format: date-time }
    Trace:
      description: 'The response to GET /v1/trace.'
      type: object
      required: [steps, nodes]
      properties:
        steps: { type: array, items: { $ref: '#/components/schemas/Step' }, description: 'past events in time order, then current locations' }
        nodes: { type: array, items: { $ref: '#/components/schemas/TracedNode' }, description: 'sorted by name' }
        sites: { type: array, items: { $ref: '#/components/schemas/Site' }, description: 'Has the last reports of at most 10 sites that the trace involves, without their spools and queues. The site that the request names comes first, and then the sites with the worst status.' }
        more_sites: { type: integer, description: 'Counts the involved sites that `sites` omits.' }
        summary: { $ref: '#/components/schemas/TraceSummary' }
    TraceSummary:
      description: 'Says which collectors have a file. It comes from the sender''s queues and history, and counts all collectors even if the trace omits some of their steps.'
      type: object
      required: [name, id, taken, delivered]
      properties:
        name: { type: string }
        id: { type: string }
        taken: { type: string, format: date-time, description: 'when the outbox claimed the file' }
        earlier: { type: boolean, description: 'the trace also has earlier files with that name' }
        delivered: { type: integer, description: 'collectors that have acknowledged the file' }
        missing: { type: array, items: { $ref: '#/components/schemas/Recipient' }, description: 'Lists the other collectors, sorted by name.' }
        processed: { type: integer, description: 'Counts the collectors in `delivered` whose consumers are known to have finished with the file.' }
        unprocessed: { type: array, items: { $ref: '#/components/schemas/Recipient' }, description: 'Lists the other collectors in `delivered` that have `acknowledge: processed`, sorted by name.' }
        partial: { type: boolean, description: 'Reports that collectors may be uncounted, because the sender''s history does not cover the whole time since `taken` or the search did not finish.' }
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
        gap: { type: string, description: 'Describes the periods in which the node''s history may lack events of any file.' }
        continue_before: { type: string, format: date-time, description: 'Set if the node has searched only a part of its history in time. A trace with this value as the parameter `before` searches the rest.' }
        more: { type: boolean, description: 'Reports that the node has older steps too.' }
        pattern: { type: boolean, description: 'Reports that the node has treated the name as a pattern.' }
    Transfer:
      description: 'The body of POST /v1/leader/transfer.'
      type: object
      properties:
        to: { type: string, description: 'name or id of a node; empty for the best candidate' }
    TunnelStatus:
      description: 'The state of a site''s tunnel to one of its servers.'
      type: object
      required: [server, connected]
      properties:
        server: { type: string, description: 'URL' }
        connected: { type: boolean }
        error: { type: string, description: 'why the tunnel is not open' }
    Tunnels:
      description: 'The response to GET /v1/tunnels: the sites that have a tunnel to one member.'
      type: object
      required: [version]
      properties:
        version: { type: string, description: 'changes with the list' }
        sites: { type: array, items: { type: string }, description: 'Holds the sorted node ids. It is omitted if the request named the current version.' }
    UnaskedInbox:
      description: 'An inbox that may replace files, and has not responded to a wait.'
      type: object
      required: [collector, name, reason]
      properties:
        collector: { type: string, description: 'its id' }
        name: { type: string }
        reason: { type: string }
    UnknownJobs:
      description: 'Counts the jobs at a worker that has not reported their states.'
      type: object
      required: [spool, cluster, collector, worker, jobs, reason]
      properties:
        spool: { type: string, description: 'the outbox' }
        cluster: { type: string }
        collector: { type: string, description: 'the id of the inbox' }
        worker: { type: string, description: 'the name of its node, or else that id' }
        host: { type: string, description: 'the host name, or else the worker''s IP address' }
        jobs: { type: integer }
        reason: { type: string, description: 'such as "does not respond within 1.5s"' }
    Unprotected:
      description: 'Counts the files that an inbox with `acknowledge: processed` has published since it was opened, and that no sender retains. They do not survive the loss of the inbox.'
      type: object
      required: [files]
      properties:
        files: { type: integer }
        senders: { type: array, items: { type: string }, description: 'the names of at most 5 of their senders, sorted' }
    Unread:
      description: 'Counts the files in an inbox that no consumer has taken. The count is a few seconds old, or up to a minute for 100,000 files or more.'
      type: object
      required: [files]
      properties:
        files: { type: integer }
        oldest: { type: string, format: date-time, description: 'arrival time of the oldest file, if there is one' }
    Verification:
      description: 'The comparison of a copied directory with its inboxes. It omits the entries that are left out, except for the kinds discarded and needs-tree.'
      type: object
      required: [stage, compared_files, compared_bytes]
      properties:
        stage: { type: string, description: 'comparing, sending or done' }
        compared_files: { type: integer, description: 'a file counts again when it is compared again' }
        compared_bytes: { type: integer, format: int64 }
        uncompared: { type: integer, description: 'Counts, in the stage done, the files that have appeared or changed behind the comparison. They may be delivered, and do not fail the wait.' }
        inboxes: { type: array, items: { $ref: '#/components/schemas/VerifiedInbox' }, description: 'Has the results, which are final in the stage done. It is empty if no file was compared, or if the directory cannot be read.' }
    VerifiedInbox:
      description: 'The result of a verification for one inbox.'
      type: object
      required: [queue, files, identical]
      properties:
        queue: { type: string, description: 'CLUSTER@ID; the id is empty for a cluster whose inboxes share the files' }
        name: { type: string, description: 'of the collector, such as "files on b"' }
        node: { type: string }
        files: { type: integer, description: 'that the inbox should have, including the empty directories of a tree' }
        identical: { type: integer }
        resent: { type: integer, description: 'by a repair' }
        repairs: { type: array, items: { $ref: '#/components/schemas/Difference' }, description: 'Has the first 20 of the resent files, sorted by path, each with the difference that the repair found.' }
        pending: { type: integer, description: 'Counts the files that are not compared yet, because they are on their way.' }
        different: { type: object, additionalProperties: { type: integer }, description: 'Counts the other files by the kind of their difference.' }
        differences: { type: array, items: { $ref: '#/components/schemas/Difference' }, description: 'Has the first 20 of these files, sorted by path.' }
        replaces: { type: boolean, description: 'Reports whether the inbox replaces files. Otherwise a repair cannot correct a file that differs.' }
        by_sender: { type: boolean, description: 'Reports that each sender has its own directory. Otherwise a missing file may be another sender''s.' }
        error: { type: string, description: 'Why the inbox has not compared all files.' }
    Wait:
      description: 'A request to scan directories, and to wait for the files that they have now.'
      type: object
      properties:
        directories: { type: array, items: { type: string }, description: 'Has paths or names of outboxes and copied directories. The default is all of them.' }
        verify: { type: boolean, description: 'Also compares each copied directory with its inboxes. A difference, or an inbox that cannot respond, fails the directory. The request must not name an outbox.' }
        repair: { type: boolean, description: 'Implies `verify`. It also sends the files that are missing or differ, and compares them again.' }
        processed: { type: boolean, description: 'Says whether to wait until each file is processed or has failed. A directory is then delivered only if none has failed or was discarded. By default, that applies to each directory whose inboxes report outcomes, except with `verify` or `repair`. The value true requires such inboxes, and cannot be combined with `verify` or `repair`.' }
    Waited:
      description: 'The state of a wait.'
      type: object
      required: [done, directories]
      properties:
        done: { type: boolean, description: 'all directories are delivered, or one has failed; with verify or outcomes, none is pending' }
        directories: { type: array, items: { $ref: '#/components/schemas/WaitedDirectory' } }
    WaitedDirectory:
      description: 'The state of one directory of a wait.'
      type: object
      required: [name, path, outcome, account]
      properties:
        name: { type: string, description: 'of its outbox' }
        path: { type: string }
        copied: { type: boolean }
        outcome: { type: string, description: 'pending, delivered or failed' }
        reason: { type: string, description: 'explains the outcome if the status of the outbox does not' }
        account: { $ref: '#/components/schemas/Account' }
        left_out: { type: array, items: { $ref: '#/components/schemas/LeftOut' } }
        lacking: { type: array, items: { $ref: '#/components/schemas/LeftOut' }, description: 'Has those of the entries in `left_out` that the relay has left out by its own guess, or that were discarded, each with a remedy. It is set when the other files have arrived. It does not change the outcome, but the command wait fails for it.' }
        verification: { $ref: '#/components/schemas/Verification' }
        processing: { $ref: '#/components/schemas/WaitedProcessing' }
        unasked: { type: array, items: { $ref: '#/components/schemas/UnaskedInbox' }, description: 'Has the inboxes that could not be asked whether they have lost files. They do not change the outcome.' }
    WaitedProcessing:
      description: 'What a wait for processed files adds to the state of a directory.'
      type: object
      properties:
        unsupported: { type: string, description: 'Says why the directory learns no outcomes at all. If the request has required outcomes, the directory then fails, unless the request has named no directories and another directory learns outcomes.' }
        unreporting: { type: array, items: { type: string }, description: 'Names up to 20 inboxes that report no outcomes. Their files count once they are delivered.' }
        held: { $ref: '#/components/schemas/HeldFile' }
        first_failure: { $ref: '#/components/schemas/FailedAttempt' }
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
        reason_code: { type: string, description: 'the kind of problem, as in the node''s status' }
        detail: { $ref: '#/components/schemas/ConditionDetail' }
        since: { type: string, format: date-time, description: 'the earliest time at which one of the files last changed, in UTC' }
        left_out: { type: boolean, description: 'Set if the outbox''s list of left-out entries counts these files too.' }
    Withdrawal:
      description: 'A request to cancel a node''s jobs for one cluster: the unsent files, and the files that wait at inboxes with `acknowledge: processed`.'
      type: object
      required: [cluster]
      properties:
        cluster: { type: string }
        spool: { type: string, description: 'the outbox; the default is all outboxes' }
        name: { type: string, description: 'a glob pattern such as `*.avi`, in the syntax of Go''s path.Match' }
        before: { type: string, format: date-time, description: 'Limits the change to files that the node has found before that time. The default is now. It does not apply to the queued copies of a copied directory.' }
        dry_run: { type: boolean, description: 'count the files without changing them' }
        running: { type: boolean, description: 'Also terminates the running attempts.' }
    Withdrawn:
      description: 'The result of a `Withdrawal`, or what it would be in a dry run. In mode `all`, a queued file counts once for each inbox.'
      type: object
      required: [unsent, waiting, deferred, running, failed, left, unclaimed, time]
      properties:
        unsent: { type: integer, description: 'files that were discarded at the sender' }
        waiting: { type: integer, description: 'files that were discarded at their inboxes' }
        deferred: { type: integer, description: 'Counts the files whose inboxes do not respond. The node has discarded its copies, and keeps asking until it stops.' }
        stopped: { type: integer, description: 'Counts the running attempts that `running` of the request terminates. Their files are discarded.' }
        running: { type: integer, description: 'other files that a consumer has begun; they stay' }
        failed: { type: integer, description: 'files that are dead letters at their inboxes; they stay' }
        left: { type: integer, description: 'files that wait at or for their inboxes, and could not be discarded' }
        unclaimed: { type: integer, description: 'Counts the files of any cluster that the node has not accepted yet, for example because they are being written. They stay.' }
        notes: { type: array, items: { type: string }, description: 'Explains `deferred` and `left`.' }
        time: { type: string, format: date-time, description: 'The effective `before`. After a dry run, pass it to spare the files that were not counted.' }
    Work:
      description: 'Counts the unfinished files of an inbox that ''bucket-relay each'' serves, or that has the option worker. The values are a few seconds old, or up to a minute for 100,000 files or more.'
      type: object
      required: [files, state]
      properties:
        files: { type: integer, description: 'unread, running or due for a retry; dead letters do not count' }
        oldest_s: { type: number, description: 'seconds since the oldest of these files arrived' }
        state: { type: string, description: 'ok, behind, failing or stopped' }
        urgent: { type: boolean, description: 'Set if the age of the files raises alarms: the inbox has the option worker, or ''each'' is blocked, hangs or has stopped unexpectedly. Otherwise the files may be meant to wait, as for a scheduled run.' }
        files_per_s: { type: number, description: 'The number of files that were finished per second, over the last minute.' }
        running: { type: integer, description: 'How many of the files are running, and `slots` is the most that can. A site reports neither to the members.' }
        slots: { type: integer }
        program: { type: string, description: 'The name of the command''s program, without its directory and its arguments.' }
        outbox: { type: string, description: 'The name of the outbox of the same node that ''each'' publishes in, if there is one.' }
        dropped: { type: integer, format: int64, description: 'Counts the files whose command has succeeded without output, since ''each'' began to serve the inbox. A site does not report it to the members.' }
