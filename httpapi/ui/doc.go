// Package ui draws a live diagram of a relay: its nodes, the files queued in their outboxes, and
// the files delivered between them.
//
// A [Watcher] polls the nodes' admin API like any other client, and combines the responses into a
// [Picture]. [Watcher.Handler] serves the picture as JSON and as server-sent events. It also
// serves the script and style sheet that draw the picture in any page:
//
//	<div id="relay"></div>
//	<script type="module">
//	  import { mount } from '/relay/relay.js';
//	  mount(document.getElementById('relay'), '/relay/events');
//	</script>
//
// Nodes are polled only while there is a viewer. Each node has its own goroutine, so a hung node
// turns grey without delaying the others.
//
// The watcher polls because it must detect hung nodes, which would push nothing. Flows come from
// the outboxes' delivery counters, because an inbox does not record where its files came from. A
// node that is down keeps its last known state in the picture, because no other node knows how
// many files it holds.
//
// # What it does not do
//
// The package changes nothing, keeps no history and uses only the admin API. It draws only
// collectors that run on a node in the picture. The handler has no access control.
package ui
