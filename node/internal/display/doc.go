// Package display prepares the conditions, errors and warnings in API responses for an operator at this node.
//
// A [Viewer] describes the node, and gives each request a [View]. The View walks a response, and passes each condition to
// [message.Place.Render]. stored.go names the collectors in stored sentences, and released.go handles the conditions of
// version 0.5.0 and older, which have only text.
package display
