// Compares Instar's reading of `.proto` files with that of protoc, and its verdicts with those of `buf breaking`.

import { execFileSync, spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { describe, expect, it } from 'vitest'
import { loadProtoPair, protoPairs } from '../../packages/bundler/test/proto-pairs.js'
import { needs } from '../fixtures/needs.js'

const software = join(import.meta.dirname, '../../.cache/software')
const buf = join(software, 'buf/node_modules/.bin/buf')

type Field = Record<'name' | 'type', string> & Partial<Record<'typeName' | 'extendee', string>> & { number: number }
type Scope = Partial<Record<'field' | 'extension', Field[]> & Record<'messageType' | 'nestedType', Message[]>>
type Message = Scope & { name: string; options?: { mapEntry?: boolean } }

/** Returns the number and the type of each field, by the full names of the messages. */
function fieldsByProtoc(cwd: string): (message: string) => string[] {
  execFileSync(join(software, 'protoc/bin/protoc'), ['-o', 'set.binpb', 'shop.proto'], { cwd })
  const text = execFileSync(buf, ['build', 'set.binpb', '-o', '-#format=json'], { cwd, encoding: 'utf8' })
  const scopes = new Map([['.shop', (JSON.parse(text) as { file: [Message] }).file[0]]])
  for (const [path, { messageType, nestedType = messageType ?? [] }] of scopes)
    for (const each of nestedType) scopes.set(`${path}.${each.name}`, each)
  const typeOf = ({ type, typeName = '' }: Field): string => {
    const { options, field = [] } = scopes.get(typeName) ?? {}
    return options?.mapEntry ? typeOf(field[1]!) : typeName.slice(1) || type.slice('TYPE_'.length).toLowerCase()
  }
  const extensions = [...scopes.values()].flatMap(each => each.extension ?? [])
  return message =>
    [...(scopes.get(`.${message}`)?.field ?? []), ...extensions.filter(each => each.extendee === `.${message}`)].map(
      each => `${each.number} ${typeOf(each)}`
    )
}

describe('a pair of files', needs('the files of .ci/fetch-software'), () => {
  it.for(protoPairs)('in syntax %s: %s', pair => {
    const [[old, next], [, , words, unlikeBuf]] = [loadProtoPair(pair), pair]
    for (const { folder, types } of [old, next]) {
      const expected = fieldsByProtoc(folder)
      for (const [name, { fields }] of Object.entries(types()).filter(([, each]) => each.kind === 'message'))
        expect(fields.map(each => `${each.number} ${each.type}`)).toEqual(expected(name))
    }
    const config = JSON.stringify({ version: 'v2', breaking: { use: ['WIRE'] } })
    const against = ['--against', join(old.folder, 'set.binpb'), '--config', config]
    const { status, output } = spawnSync(buf, ['breaking', 'set.binpb', ...against], { cwd: next.folder })
    expect(status, output.join('')).toBe((words === '') === (unlikeBuf === undefined) ? 0 : 100)
  })
})
