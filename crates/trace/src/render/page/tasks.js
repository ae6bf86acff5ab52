// What agents did. Below the lanes of the members: all tasks in progress, and then each agent at work.
const TASK_MARKS = [['task', 'tasks in progress', 0, 18], ['waits', 'tasks stalled', 0, 18], ['works', 'agent working', 0, 18], ['asks', 'model or tool call', 0, 6]];
const TASK_LANE = 30;
let task = -1;
const focus = () => group.tasks.list[task] ?? group.rows[chosen];
const taskLanes = () => group.tasks.all ? 1 + group.tasks.agents.length : 0;
const ofTask = each => each.failures ? 'failed, ' : each.resumed ? 'resumed, ' : each.outcome ? `${each.outcome}, ` : each.task ? 'no recorded end, ' : '';

// How many at once, at each place of the screen.
function counts(bands, scale) {
  const room = Math.ceil(scale.width - scale.left - 10), wide = (scale.to - scale.from) / room, sums = new Float64Array(room + 2);
  for (const [from, to, times] of bands) {
    if (to < scale.from || from > scale.to) continue;
    const first = clamp((from - scale.from) / wide, 0, room - 1), last = clamp((to - scale.from) / wide, first + 1, room);
    for (const [x, step] of [[first, times], [last, -times]]) {
      const at = Math.floor(x);
      sums[at] += step * (1 - x + at);
      sums[at + 1] += step * (x - at);
    }
  }
  for (let at = 1; at < room; at++) sums[at] += sums[at - 1];
  return sums.subarray(0, room);
}

// The same as heights: the most in sight fills the lane.
function heights(counted, most, left, bottom, height) {
  let path = '', last = 0;
  counted.forEach((count, at) => {
    const tall = count < .01 ? 0 : Math.max(count / most * height, 2);
    if (tall === 0 ? last === 0 : Math.abs(tall - last) < .4) return;
    path += (last ? `H${left + at}` : `M${left + at} ${bottom}`) + `V${(bottom - tall).toFixed(1)}` + (tall ? '' : 'z');
    last = tall;
  });
  return last ? `${path}H${left + counted.length}V${bottom}z` : path;
}

function drawLoads(svg, scale, top, lane, room) {
  if (!group.tasks.all) return;
  const {agents, works, open, waits} = group.tasks, most = lists => Math.max(1, ...lists.map(list => list.reduce((a, b) => Math.max(a, b), 0)));
  const tasks = [open, waits].map(bands => counts(bands, scale)), busy = works.map(bands => counts(bands, scale));
  const all = draw(svg, 'g', task < 0 || lane < TASK_LANE ? {} : {class: 'dim'}), high = lane - 5;
  const lines = [['task', 0, tasks[0], most(tasks)], ['waits', 0, tasks[1], most(tasks)], ...busy.map((each, at) => ['works', at + 1, each, most(busy)])];
  for (const [kind, at, each, most] of lines) {
    draw(all, 'path', {class: kind, d: heights(each, most, scale.left, top + lane * (at + 1) - 2, high)});
  }
  ['tasks', ...agents].forEach((name, at) => {
    const short = name.length > room ? `${name.slice(0, room - 1)}…` : name;
    draw(svg, 'text', {class: 'ink end', x: scale.left - 8, y: top + lane * (at + .5) + 4}, short);
  });
}

// The chosen task: who did what for it, and what led to that.
function drawTask(svg, scale, middle) {
  const each = group.tasks.list[task];
  if (!each) return;
  const y = lane => lane < group.nodes.length ? middle(lane) : svg.tasks + TASK_LANE * (lane - group.nodes.length + .5), notes = [];
  const band = (kind, from, to, lane, tall, drop) => {
    if (to >= scale.from && from <= scale.to) draw(svg, 'rect', {class: kind, x: scale.x(from), y: y(lane) - tall / 2 + drop, width: Math.max(scale.x(to) - scale.x(from), 2), height: tall});
  };
  band('task own', each.from, each.to, group.nodes.length, 16, 0);
  for (const [kind, tall, drop] of [['waits', 16, 0], ['works', 16, 0], ['asks', 5, 4]]) {
    for (const [from, to, is, lane] of each.acts) if (is === kind) band(kind, from, to, lane, tall, drop);
  }
  for (const [from, begun, to, ended, relation] of each.links) {
    if (ended < scale.from || begun > scale.to) continue;
    const x1 = scale.x(begun), x2 = scale.x(ended), y1 = y(from), y2 = y(to) - (from === to ? 0 : Math.sign(y(to) - y1) * 8);
    if (relation === 'authorized by') {
      const led = group.leaders.find(([node, , since, until]) => node === from && since <= ended && ended <= until);
      draw(svg, 'path', {class: 'link authorized-by', d: `M${x1} ${y1 + 9}v5H${x2}v-5m-3 3l3-4l3 4`});
      notes.push([x1 + 4, y1 + 26, `authorized by T${led?.[1] ?? '?'}`]);
      continue;
    }
    draw(svg, 'path', {class: `link ${relation.replace(' ', '-')}`, d: arrow(x1, y1, x2, y2)});
    if (relation !== 'delegated by') notes.push([(x1 + x2) / 2 + 6, (y1 + y2) / 2 + 4, relation]);
  }
  for (const [from, , kind, lane, , note, failed] of each.acts) {
    if (from < scale.from || from > scale.to) continue;
    if (kind === 'point' || kind === 'resume') draw(svg, 'circle', {class: `act${failed ? ' failed' : ''}`, cx: scale.x(from), cy: y(lane), r: 4.5});
    else if (failed) draw(svg, 'path', {class: 'no mark', d: `M${scale.x(from) + 5} ${y(lane)}${VERDICTS.no}`});
    if (kind === 'point' && note) notes.push([scale.x(from) + 8, y(lane) + 26, note]);
  }
  drawLabels(svg, scale, 'ink halo', notes);
}

function listTasks() {
  const {list, all} = group.tasks, from = clamp(task - LISTED / 2, 0, Math.max(list.length - LISTED, 0));
  $('lists').hidden = !all;
  $('tasks').hidden = task < 0;
  $('elections').hidden = $('measure').hidden = task >= 0;
  for (const [id, name, isShown] of [['by-election', 'elections', task < 0], ['by-task', count(all, 'task'), task >= 0]]) {
    $(id).textContent = name;
    $(id).setAttribute('aria-pressed', isShown);
  }
  if (task < 0) return;
  const rows = list.slice(from, from + LISTED).map((each, at) => {
    const link = make('a', {href: `#task=${each.trace}`}, make('strong', {textContent: each.name}),
      make('span', {className: each.failures || each.resumed ? 'alarmed' : 'quiet', textContent: length(each.to - each.from)}),
      make('small', {textContent: ofTask(each) + clock(each.from)}));
    link.onclick = pressed => { pressed.preventDefault(); chooseTask(from + at); };
    if (from + at === task) link.setAttribute('aria-current', 'true');
    return make('li', {}, link);
  });
  const rest = all - list.length;
  if (rest > 0) rows.push(make('li', {className: 'quiet rest', textContent: `${count(rest, 'more task')} not listed: faster, and without incident.`}));
  $('tasks').replaceChildren(...rows);
  const current = $('tasks').querySelector('[aria-current]');
  if (current) reveal($('tasks'), current);
}

function tellTask() {
  const each = group.tasks.list[task], seen = new Set();
  const ends = each.outcome ? `: ${each.outcome}` : '', again = ['', ', resumed by another leader'][each.resumed] ?? `, resumed by ${each.resumed} other leaders`;
  $('headline').textContent = `${each.name}${ends} after ${length(each.to - each.from)}${again}`;
  $('summary').textContent = `${group.texts[each.summary]} · trace ${each.trace}`;
  $('review').replaceChildren();
  const causes = each.links.filter(link => link[5] !== null && link[5] !== task && !seen.has(link[5]) && seen.add(link[5]));
  const buttons = causes.map(([, , , , relation, other]) =>
    make('button', {textContent: `${relation} ${group.tasks.list[other].name}`, onclick: () => chooseTask(other)}));
  $('phases').replaceChildren(...buttons.length ? [make('div', {className: 'tools'}, ...buttons)] : []);
  const rows = each.acts.map(([from, , kind, , text, , failed]) => make('tr', {className: failed ? 'alarmed' : ''},
    make('td', {className: 'offset', textContent: offset(from - each.from)}), make('td', {className: kind === 'asks' ? 'inner' : '', textContent: group.texts[text]})));
  if (each.more) rows.push(make('tr', {}, make('td'), make('td', {className: 'quiet', textContent: `and ${count(each.more, 'more step')}`})));
  $('votes').replaceChildren(make('table', {className: 'acts'}, make('caption', {textContent: 'Steps'}), make('tbody', {}, ...rows)));
}

function chooseTask(at, quietly) {
  task = clamp(at, 0, group.tasks.list.length - 1);
  const each = group.tasks.list[task];
  if (!each) { choose(chosen); return; }
  event = clamp(place(group.events, each.from, known => known[0]), 0, Math.max(group.events.length - 1, 0));
  fit();
  if (!quietly) address(`task=${encodeURIComponent(each.name)}`);
  listTasks(); tellTask(); redraw(); listEvents();
}

// What agents do under the pointer, as the place of a task in the list.
function taskAt(pointer) {
  const box = $('chart'), rect = box.getBoundingClientRect(), svg = box.firstChild;
  const lane = group.nodes.length + Math.floor((pointer.clientY - rect.top - svg.tasks) / TASK_LANE), t = box.scale.t(pointer.clientX - rect.left);
  if (!taskLanes() || lane < group.nodes.length) return -1;
  const near = (box.scale.to - box.scale.from) / 200, has = (from, to) => from - near <= t && t <= to + near;
  const isThere = each => lane === group.nodes.length ? has(each.from, each.to) : each.acts.some(act => act[3] === lane && has(act[0], act[1]));
  return group.tasks.list.findIndex(isThere);
}
$('by-election').onclick = () => choose(chosen);
$('by-task').onclick = () => chooseTask(Math.max(task, 0));
