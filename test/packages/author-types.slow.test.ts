// Some tests state what the compiler must accept or refuse in an author's code. Vitest erases types, so this test compiles those files.

import { globSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { createFolderWithFiles, repository, runScript } from '../house/run-script.js'

test("the compiler accepts and refuses what the tests of the authors' types say", async () => {
  const files = globSync(join(repository, 'packages/*/test/**/*.ts')).filter(file =>
    /expectTypeOf|@ts-expect-error/.test(readFileSync(file, 'utf8'))
  )
  expect(files).not.toEqual([])
  const folder = createFolderWithFiles({
    'package.json': '{ "type": "module" }',
    // The one error in this file shows that the compiler checks such statements.
    'canary.ts': '// @ts-expect-error This line is correct.\nexport const count: number = 1\n'
  })
  symlinkSync(join(repository, 'node_modules'), join(folder, 'node_modules'))
  const config = { extends: join(repository, 'tsconfig.json'), include: [], files: ['canary.ts', ...files] }
  writeFileSync(join(folder, 'tsconfig.json'), JSON.stringify(config))
  const { output } = await runScript(['node_modules/@typescript/native/bin/tsc', '--pretty', 'false'], folder)
  expect(output).toBe("canary.ts(1,1): error TS2578: Unused '@ts-expect-error' directive.\n")
})
