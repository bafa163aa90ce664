// The secret of the session that a login link started. Unlike a cookie, local storage is separate for each port.

const KEY = `bucket-relay session ${new URL('.', location.origin + location.pathname).pathname}`;

export function storedSession() {
  try {
    return localStorage.getItem(KEY);
  } catch {
    return null; // the browser blocks storage, and a token still works
  }
}

export const storeSession = (secret) => localStorage.setItem(KEY, secret);

// forgetSession keeps a newer session that another tab has stored.
export function forgetSession(secret) {
  if (storedSession() === secret) localStorage.removeItem(KEY);
}
