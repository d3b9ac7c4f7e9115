/** Inserts an entry as the newest one of a map that holds at most `sizeMax` entries. If the map is full, its oldest entry is evicted. */
export function setAndEvictOldest<Key, Value>(map: Map<Key, Value>, key: Key, value: Value, sizeMax: number): void {
  map.delete(key)
  if (map.size >= sizeMax) map.delete(map.keys().next().value as Key)
  map.set(key, value)
}
