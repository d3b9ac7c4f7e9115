import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

export const root = join(import.meta.dirname, '../..')
export const read = (path: string): string => readFileSync(join(root, path), 'utf8')
export const guides = globSync('docs/{start,concepts,authoring,operating,reference}/*.md', { cwd: root })
