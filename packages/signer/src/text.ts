export function listOf(items: readonly string[]): string {
  return items.length === 0 ? '' : ` (${items.join(', ')})`
}

export function short(hex: string): string {
  return hex.slice(0, 8)
}

export function plural(count: number, word: string): string {
  return `${count} ${word}${count === 1 ? '' : 's'}`
}
