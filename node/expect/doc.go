// Package expect reports files that did not arrive, as the setting expect describes them.
//
// A [Monitor] runs on a member and follows its status.Sampler. For each entry of the setting, it reads the
// members' histories into a tally. The tally is pure: it gives a verdict for each expected sender from the
// deliveries, the coverage of the histories and the current time. The Monitor publishes one health.Issue for
// each entry that is not satisfied, and package status collects it like any other issue.
//
// The Monitor also compares the settings expect and notify with those of the other members.
//
// The package stores nothing and queries no site.
package expect
