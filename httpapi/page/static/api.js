// Requests to the node.

// request is fetch for a path beside the page. The page's own address may have a token in it, which fetch refuses.
export const request = (path, options) => fetch(new URL(path, location.origin + location.pathname), options);

// call sends a request and returns its answer. It fails with the words of a refusal.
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
