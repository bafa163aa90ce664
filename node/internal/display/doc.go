// Package display prepares the conditions, errors and warnings in API responses for an operator at this node.
//
// A [Viewer] describes the node, and gives each request a [View]. The View walks a response, and passes each condition to
// [message.Place.Render]. stored.go names the collectors in stored sentences.
package display
