import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

export const repositoryRoot = join(import.meta.dirname, '../..')
export const readRepositoryFile = (path: string): string => readFileSync(join(repositoryRoot, path), 'utf8')
export const guidePaths = globSync('docs/{start,concepts,authoring,operating,reference}/*.md', { cwd: repositoryRoot })
