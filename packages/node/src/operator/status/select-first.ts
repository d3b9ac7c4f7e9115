/** Returns the first `count` items in stable sort order, without sorting all of them. If `count` is small, it needs about one comparison per item. */
export function selectSmallestItems<Item extends object>(
  items: Iterable<Item>,
  count: number,
  compare: (a: Item, b: Item) => number
): Item[] {
  const kept: Item[] = []
  let last: Item | undefined
  for (const item of items) {
    if (last !== undefined && compare(item, last) >= 0) continue
    if (kept.push(item) < 2 * count) continue
    kept.sort(compare).length = count
    last = kept.at(-1)
  }
  return kept.sort(compare).slice(0, count)
}
