// Package login implements the login links and sessions of the web page.
//
// A login link starts a session. The session stands for the token that created the link. Each of its
// requests is authorized with that token, so the token's scopes, expiry and revocation apply. A session may
// use only the routes that the route table marks for the page. An invitation outlives a session, so a session
// may create one only if its link was requested with that right. [Sessions] keeps everything in memory.
//
// ../../page/DESIGN.md explains why the session's secret is not a cookie.
package login
