// Runs one legacy configuration in the user's Node.js and reports its settings and routing decisions.
// The caller prepends `const request = { file, names };`:
//
//   names: null   report the settings and the decision tree: the functions get a stand-in for
//                 the name, and each test that they apply to it is answered both ways
//   names: […]    report the results for these names; the configuration runs unmodified
//
// The response is the last line of standard output, in JSON.
'use strict';
const fs = require('fs');
const path = require('path');
const Module = require('module');

let exploring = false;

// refused is the first reason why the functions cannot be translated. It is kept even if they catch
// the error.
let refused = '';
const refuse = (why) => {
  const error = new Error(why);
  const line = (error.stack.split(request.file + ':')[1] || '').split(':')[0];
  refused = refused || (line && `line ${line}: `) + why;
  throw error;
};
