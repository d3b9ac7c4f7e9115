export function formatParenthesizedList(items: readonly string[]): string {
  return items.length === 0 ? '' : ` (${items.join(', ')})`
}

export function shortenHex(hex: string): string {
  return hex.slice(0, 8)
}
