"use strict";
const all = (selector) => [...document.querySelectorAll(selector)];
const [filter, clear, matches] = ["filter", "clear", "matches"].map((id) => document.getElementById(id));
const read = (element) => ({
  element,
  text: element.textContent.toLowerCase(),
  components: element.dataset.c?.split(" ").map(Number) ?? [],
});
const [rows, items, nodes] = ["#components .item", ".item", ".node[data-c]"].map((selector) => all(selector).map(read));

// The components of the box that was selected in the graph, and what the filter has unfolded.
let selected = null;
const unfolded = [];

function update() {
  const words = filter.value.toLowerCase().split(/\s+/).filter(Boolean);
  const isFiltered = selected !== null || words.length > 0;
  const hasWords = (item) => words.every((word) => item.text.includes(word));
  const found = rows.map((row, ix) => (selected ? selected.has(ix) : hasWords(row)));
  const isShown = (item) => item.components.some((ix) => found[ix]) || (!selected && hasWords(item));

  for (const details of unfolded.splice(0)) details.open = false;
  for (const item of items) {
    item.element.hidden = !isShown(item);
    const folded = isFiltered && !item.element.hidden && item.element.parentElement.closest(".more:not([open])");
    if (folded) {
      folded.open = true;
      unfolded.push(folded);
    }
  }
  for (const node of nodes) node.element.classList.toggle("dim", !isShown(node));
  const first = words.length > 0 && nodes.find(isShown)?.element.transform.baseVal.getItem(0).matrix;
  if (first) document.querySelector("#graph .card").scrollTo(first.e - 240, first.f - 120);
  matches.value = isFiltered ? `${found.filter(Boolean).length} of ${rows.length}` : "";
  clear.hidden = !isFiltered;
}

function select(components) {
  selected = components;
  filter.value = "";
  update();
}

// Only the page of a run has a filter.
filter?.addEventListener("input", () => {
  selected = null;
  update();
});
clear?.addEventListener("click", () => select(null));
nodes.forEach(({ element, components }, ix) => {
  const highlight = (isOn) => () => {
    for (const arrow of all(`[data-from="${ix}"], [data-to="${ix}"]`)) arrow.classList.toggle("near", isOn);
  };
  element.addEventListener("mouseenter", highlight(true));
  element.addEventListener("mouseleave", highlight(false));
  element.addEventListener("click", () => select(new Set(components)));
});
