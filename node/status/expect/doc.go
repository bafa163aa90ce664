// Package expect reports files that did not arrive, as the setting expect describes them.
//
// A [Monitor] runs on a member and follows its status.Sampler. It reads the members' histories once for all
// entries of the setting, into one tally for each. A tally is pure: it gives a verdict for each expected sender
// from the first arrival of each file, the coverage of the histories and the current time. The Monitor publishes
// one health.Issue for each entry that is not satisfied or not evaluated yet, and package status collects it
// like any other issue.
//
// The Monitor also compares the settings expect and notify with those of the other members.
//
// The package stores nothing and queries no site.
package expect
