// Package importer turns configurations of the original, which are programs in
// JavaScript, into one of ours.
//
// [Import] runs each of them in the user's own Node.js with the programs of probe/, which
// find out what filter and nexthop decide for every name there is: they get a stand-in for
// the name, and each question that they ask of it is answered both ways. translate makes
// Go's regular expressions of the questions, newRuleSet makes rules of the decisions, and
// verify lets the functions and the rules answer the same names. Whatever can't be translated
// so becomes a value that config.Load refuses with the reason; nothing is guessed.
package importer
