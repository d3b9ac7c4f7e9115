export function listOf(items: readonly string[]): string {
  return items.length === 0 ? '' : ` (${items.join(', ')})`
}

export function short(hex: string): string {
  return hex.slice(0, 8)
}
