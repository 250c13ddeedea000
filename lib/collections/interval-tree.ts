// An interval tree over byte strings, for finding the intervals that contain a key. It is a treap ordered by interval
// start; each node stores the maximum end in its subtree, so that searches can skip subtrees. Insert, delete and search
// take expected logarithmic time, plus the number of matches.
import type { ByteString } from "../bytes/byte-string.ts";

interface Node<V> {
  readonly from: ByteString;
  /** Exclusive end; undefined if unbounded. */
  readonly to: ByteString | undefined;
  readonly value: V;
  readonly priority: number;
  left: Node<V> | undefined;
  right: Node<V> | undefined;
  /** Maximum end in this subtree; undefined if unbounded. */
  maxTo: ByteString | undefined;
}

type Subtree<V> = Node<V> | undefined;

export class IntervalTree<V> {
  #root: Subtree<V>;
  #size = 0;
  #seed = 0x9e3779b9;

  get size(): number {
    return this.#size;
  }

  /** Inserts [from, to), which must not be present. */
  insert(from: ByteString, to: ByteString | undefined, value: V): void {
    const node: Node<V> = { from, to, value, priority: this.#priority(), left: undefined, right: undefined, maxTo: to };
    const [left, right] = split(this.#root, from, to);
    this.#root = merge(merge(left, node), right);
    this.#size++;
  }

  /** Removes [from, to), which must be present. */
  delete(from: ByteString, to: ByteString | undefined): void {
    this.#root = remove(this.#root, from, to);
    this.#size--;
  }

  get(from: ByteString, to: ByteString | undefined): V | undefined {
    let node = this.#root;
    while (node !== undefined) {
      const order = compare(from, to, node);
      if (order === 0) return node.value;
      node = order < 0 ? node.left : node.right;
    }
    return undefined;
  }

  /** Calls `visit` with the value of every interval that contains `key`. */
  visitContaining(key: ByteString, visit: (value: V) => void): void {
    visitNode(this.#root, key, visit);
  }

  // Priorities need not be unpredictable, and a fixed pseudorandom sequence keeps runs reproducible.
  #priority(): number {
    this.#seed = (Math.imul(this.#seed, 1664525) + 1013904223) >>> 0;
    return this.#seed;
  }
}

/** An undefined end is unbounded. */
function isEndAfter(end: ByteString | undefined, key: ByteString): boolean {
  return end === undefined || end > key;
}

function furthest(a: ByteString | undefined, b: ByteString | undefined): ByteString | undefined {
  if (a === undefined || b === undefined) return undefined;
  return a > b ? a : b;
}

/** Orders an interval relative to that of `node`: by start, and then by end. */
function compare<V>(from: ByteString, to: ByteString | undefined, node: Node<V>): number {
  if (from !== node.from) return from < node.from ? -1 : 1;
  if (to === node.to) return 0;
  if (to === undefined) return 1;
  if (node.to === undefined) return -1;
  return to < node.to ? -1 : 1;
}

function update<V>(node: Node<V>): Node<V> {
  let maxTo = node.to;
  if (node.left !== undefined) maxTo = furthest(maxTo, node.left.maxTo);
  if (node.right !== undefined) maxTo = furthest(maxTo, node.right.maxTo);
  node.maxTo = maxTo;
  return node;
}

/** Splits a subtree into the nodes that sort before the given interval and the rest. */
function split<V>(node: Subtree<V>, from: ByteString, to: ByteString | undefined): [Subtree<V>, Subtree<V>] {
  if (node === undefined) return [undefined, undefined];
  if (compare(from, to, node) > 0) {
    const [left, right] = split(node.right, from, to);
    node.right = left;
    return [update(node), right];
  }
  const [left, right] = split(node.left, from, to);
  node.left = right;
  return [left, update(node)];
}

function merge<V>(left: Subtree<V>, right: Subtree<V>): Subtree<V> {
  if (left === undefined) return right;
  if (right === undefined) return left;
  if (left.priority > right.priority) {
    left.right = merge(left.right, right);
    return update(left);
  }
  right.left = merge(left, right.left);
  return update(right);
}

function remove<V>(node: Subtree<V>, from: ByteString, to: ByteString | undefined): Subtree<V> {
  if (node === undefined) return undefined;
  const order = compare(from, to, node);
  if (order === 0) return merge(node.left, node.right);
  if (order < 0) node.left = remove(node.left, from, to);
  else node.right = remove(node.right, from, to);
  return update(node);
}

function visitNode<V>(node: Subtree<V>, key: ByteString, visit: (value: V) => void): void {
  if (node === undefined || !isEndAfter(node.maxTo, key)) return;
  visitNode(node.left, key, visit);
  // Every interval in the right subtree starts at or after this one.
  if (node.from > key) return;
  if (isEndAfter(node.to, key)) visit(node.value);
  visitNode(node.right, key, visit);
}
