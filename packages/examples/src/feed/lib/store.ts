import { appendFileSync, existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { dataFolder } from './settings.ts'

/** How a post has reached this node. */
export type Source = 'own' | 'broadcast' | 'sync'

const file = join(dataFolder, 'posts')
const lines = existsSync(file) ? readFileSync(file, 'utf8').split('\n').slice(0, -1) : []
const sources = new Map(lines.map(line => line.split(' ') as [string, Source]))

/** Stores a post as its author has signed it. */
export function storePost(bytes: Uint8Array, source: Source): void {
  const text = Buffer.from(bytes).toString('base64')
  if (sources.has(text)) return
  appendFileSync(file, `${text} ${source}\n`)
  sources.set(text, source)
}

export function listPosts(): Array<{ readonly bytes: Uint8Array; readonly source: Source }> {
  return Array.from(sources, ([text, source]) => ({ bytes: Buffer.from(text, 'base64'), source }))
}
