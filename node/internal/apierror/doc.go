// Package apierror converts the errors of packages fsm and consensus to errors of the admin API, and rewords
// their unclear messages. Packages network, access and fleet share it, because each changes the replicated state.
package apierror
