// The target of a login link. It exchanges the code in the link's fragment for a session, and opens the page.

import { storeSession } from './session.js';

function fail(text) {
  document.querySelector('#state').textContent = text;
  document.querySelector('#other').hidden = false;
}

async function logIn() {
  const code = location.hash.slice(1);
  if (!code) {
    fail('You are not logged in. Run "sudo bucket-relay page" on the node, and open the link that it prints.');
    return;
  }
  history.replaceState(null, '', location.pathname);
  try {
    const response = await fetch('page/session', { method: 'POST', body: JSON.stringify({ code }) });
    const body = await response.json();
    if (!response.ok) throw new Error(body.detail || body.title);
    storeSession(body.session);
    location.replace('./');
  } catch (err) {
    fail(`Cannot log in: ${err.message.replaceAll('`', '"')}`);
  }
}

addEventListener('hashchange', logIn); // a new link in the same tab does not load the page again
if (document.prerendering) document.addEventListener('prerenderingchange', logIn); // a preview must not use up the link
else logIn();
