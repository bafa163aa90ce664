// The state that the parts of the page share.

export const state = {
  view: null, // the last response of page/network.json
  filter: '', // selects names in the diagram and in the lists
};

// changed makes the page reload its data.
export const changed = () => document.dispatchEvent(new Event('changed'));

// show switches to a tab or to the sites, filters it by name, and opens the row with that name.
export const show = (tab, name = '') => document.dispatchEvent(new CustomEvent('show', { detail: { tab, name } }));
