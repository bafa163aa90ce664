// The pipelines, each from left to right. The figures and their words match `bucket-relay jobs --all`.

import { el, setChildren } from './dom.js';
import { count, join, number } from './format.js';

const MAX_STAGES = 24;
const MAX_NAMES = 3;

// totalOf adds up a figure of all stages.
export const totalOf = (stages, figure) => stages.reduce((sum, stage) => sum + stage[figure], 0);

// drawStages fills a section, and hides it if the network has no stage.
export function drawStages(section, { stages, gaps = [], more_gaps: moreGaps }) {
  stages ||= [];
  section.hidden = !stages.length;
  const names = new Set(stages.map((stage) => stage.name));
  const hidden = stages.length - MAX_STAGES;
  setChildren(section.lastElementChild, ...chainsOf(stages.slice(0, MAX_STAGES)).map((chain) => drawChain(chain, names)),
    hidden > 0 && el('p', { className: 'soft' }, `and ${count(hidden, 'more stage')}; `, el('code', {}, 'bucket-relay jobs --all'), ' lists all'),
    ...gaps.map((gap) => el('p', { className: 'warn' }, `${gap.node} ${gap.reason}`)),
    moreGaps && el('p', { className: 'warn' }, `The figures of ${count(moreGaps, 'more node')} are incomplete too.`));
}

// chainsOf cuts the list wherever a stage does not get the results of the previous one.
function chainsOf(stages) {
  const chains = [];
  for (const stage of stages) {
    if (chains.at(-1)?.at(-1).to?.includes(stage.name)) chains.at(-1).push(stage);
    else chains.push([stage]);
  }
  return chains;
}

function drawChain(chain, stageNames) {
  const last = chain.at(-1).to;
  const continues = last?.some((name) => stageNames.has(name));
  return el('ol', { className: 'chain', 'aria-label': `Pipeline ${chain[0].name}` }, ...chain.map((stage, i) => drawStage(stage, chain[i + 1])),
    last && el('li', { className: 'end' }, el('b', {}, firstFew(last)), continues && el('small', {}, 'continues in another row')));
}

function drawStage(stage, next) {
  const figure = (value, word, className = '') => el('span', { className }, el('b', {}, value), ` ${word}`);
  const others = next ? stage.to.filter((name) => name !== next.name) : [];
  return el('li', { className: 'stage' },
    el('h3', {}, stage.name, stage.slowest && el('span', { className: 'badge waiting' }, 'slowest')),
    el('small', {}, join(firstFew(stage.commands), stage.workers ? `on ${firstFew(stage.workers)}` : 'no worker', others.length && `also to ${firstFew(others)}`)),
    el('p', {}, figure(`${stage.at_least ? '≥' : ''}${number(stage.waiting)}`, 'waiting'), figure(number(stage.running), 'running'),
      figure(number(stage.failed), 'failed', stage.failed ? 'failed' : ''), figure(number(Math.round(stage.per_minute)), 'done per minute')));
}

function firstFew(names = []) {
  return names.slice(0, MAX_NAMES).join(', ') + (names.length > MAX_NAMES ? ` and ${number(names.length - MAX_NAMES)} more` : '');
}
