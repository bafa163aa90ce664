// Requests to the node.

// request fetches a path relative to the page. It drops any token in the page's URL, because fetch rejects a URL
// with credentials.
export const request = (path, options) => fetch(new URL(path, location.origin + location.pathname), options);

// call sends a GET, or a POST if there is a body, and returns the decoded response. For an error response it throws
// the message of the problem document.
export async function call(path, parameters = {}, body) {
  const query = new URLSearchParams(Object.entries(parameters).filter(([, value]) => value !== '' && value !== undefined));
  const options = body && { method: 'POST', body: JSON.stringify(body), headers: { 'Content-Type': 'application/json' } };
  return readResponse(await request(`${path}?${query}`, options || {}));
}

export async function readResponse(response) {
  if (response.ok) return response.status === 204 ? null : response.json();
  const problem = await response.json().catch(() => ({}));
  throw new Error(problem.detail || problem.title || `the node responded with status ${response.status}`);
}
