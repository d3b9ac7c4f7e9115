/** Sets an entry as the newest one of a map that holds at most `sizeMax` entries. A full map loses its oldest entry. */
export function setNewest<Key, Value>(map: Map<Key, Value>, key: Key, value: Value, sizeMax: number): void {
  map.delete(key)
  if (map.size >= sizeMax) map.delete(map.keys().next().value as Key)
  map.set(key, value)
}
