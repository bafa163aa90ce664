// Package importer implements 'bucket-relay import'. It converts the JavaScript configuration files
// of bucket-relay for Node.js, called legacy in the code, to one YAML configuration.
//
// [Import] works in four steps:
//
//  1. runProbe runs each file in the user's Node.js with the scripts in probe/. They call filter and
//     nexthop with a stand-in for the file name and answer every test on it both ways. The result
//     is a decision tree that covers all names.
//  2. translate converts the tree's regular expressions to Go syntax.
//  3. newRuleSet converts the tree to routing rules.
//  4. verify checks that the functions and the rules agree on a set of names.
//
// The package never guesses. A value that it cannot translate exactly becomes a placeholder, which
// config.Load rejects with the reason.
package importer
