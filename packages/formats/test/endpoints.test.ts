import { expect, it } from 'vitest'
import { validateProgram } from '../src/index.js'

it.for([
  [{ port: 80 }, 'a port belongs to an endpoint'],
  [{ volumes: { port: { kind: 'folder' } } }, 'both a volume and an endpoint'],
  [{ endpoints: { port: { kind: 'direct' } } }, 'another name'],
  [{ endpoints: { dns: { kind: 'udp', ready: 'port' } } }, 'must be a command'],
  [{ endpoints: {}, ready: '/healthz' }, '/healthz needs an endpoint'],
  [{ endpoints: { s3: { kind: 'http' } }, run: ['serve', '-p{port}'] }, 'uses {port}']
] as const)('refuses a program with %j', ([fields, words]) => {
  expect(validateProgram({ files: { any: '0'.repeat(64) }, run: ['serve'], config: [], ...fields })).toContain(words)
})
