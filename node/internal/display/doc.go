// Package display prepares the conditions, errors and warnings in API responses for an operator at this node.
//
// A [Viewer] describes the node, and gives each request a [View]. The View walks a response, and passes each condition to
// [message.Place.Render]. Reports of version 0.5.0 and older have only text; released.go converts them.
package display
