import { rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createTemporaryFolder } from '@instar/node/control'
import { expect, it, onTestFinished } from 'vitest'
import { runInstarInProcess } from '../in-process.js'

const head = `import { defineClass, defineContract, defineUpgrade, query } from '@instar/simulator-runtime'
import * as z from 'zod'
const withField = name =>
  defineClass(defineContract('Notes', { read: query(z.tuple([]), z.object({ [name]: z.string() })) }), class { read() {} })`

it('instar upgrade check prints each unexplained difference on its own line', async () => {
  const folder = createTemporaryFolder('instar-differences-')
  onTestFinished(() => rmSync(folder, { recursive: true }))
  symlinkSync(join(import.meta.dirname, '../../../../node_modules'), join(folder, 'node_modules'))
  writeFileSync(join(folder, 'v1.ts'), `${head}\nexport default withField('title')`)
  const upgrade = `defineUpgrade({ from: withField('title'), to: withField('summary'), changes: [], stored: {} })`
  writeFileSync(join(folder, 'v2.ts'), `${head}\nexport default ${upgrade}`)
  const { err } = await runInstarInProcess(folder, ['upgrade', 'check', 'v1.ts', 'v2.ts'])
  expect(err).toMatch(/^ +read\(\)\.title is gone$/m)
})
