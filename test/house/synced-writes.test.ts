import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { repository } from './run-script.js'

test('only one source file syncs files to disk', () => {
  const syncing = globSync('packages/*/src/**/*.ts', { cwd: repository }).filter(file =>
    /\.(data)?sync\(\)|\bf(data)?sync(Sync)?\(|flush: true/.test(readFileSync(join(repository, file), 'utf8'))
  )
  expect(syncing).toEqual(['packages/disk/src/durable-file.ts'])
})
