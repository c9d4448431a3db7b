// Creates and updates DOM elements. A string is never interpreted as markup.

type Attributes = Record<string, string | number>;

export function html(tag: string, className: string, ...children: (Node | string)[]): HTMLElement {
  const element = document.createElement(tag);
  element.className = className;
  element.append(...children);
  return element;
}

export function svg(tag: string, attributes: Attributes, ...children: (Node | string)[]): SVGElement {
  const element = document.createElementNS('http://www.w3.org/2000/svg', tag);
  setAttributes(element, attributes);
  element.append(...children);
  return element;
}

export function setAttributes(element: Element, attributes: Attributes): void {
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
}

/** Sets the text of an element only if it has changed, which preserves the user's selection. */
export function setText(element: Element, text: string): void {
  if (element.textContent !== text) element.textContent = text;
}

/** The three parts of an item of a list. */
export interface Item {
  element: HTMLElement;
  label: HTMLElement;
  mark: HTMLElement;
  value: HTMLElement;
}

/** A list that reuses its items when their text changes, so that a screen reader keeps its place. */
export class List {
  readonly element: HTMLElement;
  readonly #items: Item[] = [];

  constructor(className: string) {
    this.element = html('ul', className);
  }

  show<T>(entries: T[], fill: (item: Item, entry: T) => void): void {
    for (const { element } of this.#items.splice(entries.length)) element.remove();
    entries.forEach((entry, index) => fill((this.#items[index] ??= this.#add()), entry));
  }

  #add(): Item {
    const label = html('bdi', 'label');
    const mark = html('i', 'mark');
    const value = html('b', 'value');
    const element = html('li', '', label, html('span', 'track', mark), ' ', value);
    this.element.append(element);
    return { element, label, mark, value };
  }
}
