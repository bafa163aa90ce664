// Runs one configuration of the original in its user's own Node.js, and tells what it says
// and what its functions decide. In front of it stands `const request = { file, names };`:
//
//   names: null   what it says, and the decisions for all names: the functions get a stand-in for
//                 the name, and each question that they ask of it is answered both ways
//   names: […]    the answers for these names; the configuration runs as it is
//
// The answer is the last line of standard output, in JSON.
'use strict';
const fs = require('fs');
const path = require('path');
const Module = require('module');

let exploring = false;

// refused is why the functions can't be translated: the first reason, even if they catch the error.
let refused = '';
const refuse = (why) => {
  const error = new Error(why);
  const line = (error.stack.split(request.file + ':')[1] || '').split(':')[0];
  refused = refused || (line && `line ${line}: `) + why;
  throw error;
};
