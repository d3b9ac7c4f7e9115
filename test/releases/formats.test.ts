// A release of Instar refuses unknown fields and values in these documents (§16). `fields-of-0.3.0.json` lists all that 0.3.0 reads, and
// each later release has a file with its additions. Never change these files.

import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import {
  firstReleaseOfMinorVersion,
  instarVersion,
  isLaterRelease,
  withMinimumInstarVersion,
  type Descriptor
} from '@instar/formats'
import { expect, test } from 'vitest'
import * as z from 'zod'
import { bundleManifestSchema } from '../../packages/formats/src/bundle/manifest.js'
import { descriptorSchema } from '../../packages/formats/src/descriptor/descriptor.js'
import { descriptorFeatures, type FormatFeature } from '../../packages/formats/src/descriptor/features.js'
import { classUpgrade, descriptor } from '../../packages/formats/test/descriptors.js'
import { addedSettings, storedConfigSchema } from '../../packages/node/src/operator/settings/stored-config.js'
import { certificateSchema, witnessConfirmationSchema } from '../../packages/signer/src/admission/certificate.js'
import { invitationSchema } from '../../packages/signer/src/admission/invitation.js'
import { admissionSchemas } from '../../packages/signer/src/metadata/admission.js'
import { haltOrderSchema } from '../../packages/signer/src/metadata/halt.js'

type Schema = z.core.JSONSchema.JSONSchema

/** Lists each field as "<path> <limits>", and each allowed word as "<path> =<word>". */
function fieldsOf(schema: z.ZodType): string[] {
  // The files have this pattern without its flag `i`, which zod spells out from 4.7 on.
  const lines = linesOf(z.toJSONSchema(schema, { io: 'input' }), []).map(line =>
    line.replace('[a-zA-Z0-9][a-zA-Z0-9_.-]{0,62}', '[a-z0-9][a-z0-9_.-]{0,62}')
  )
  return [...new Set(lines)].sort()
}

function linesOf(schema: Schema, path: readonly string[]): string[] {
  // A record with fixed names is an object with these fields.
  const { propertyNames, additionalProperties: value = {}, ...object } = schema
  const names = typeof propertyNames === 'object' ? propertyNames.enum : undefined
  if (names)
    return linesOf({ ...object, properties: Object.fromEntries(names.map(name => [String(name), value])) }, path)
  const { properties = {}, additionalProperties, items, anyOf = [], oneOf = [], enum: words, ...rest } = schema
  const { const: word, $schema: _, description: __, ...limits } = rest
  const inner = (each: unknown, ...below: string[]) =>
    typeof each === 'object' ? linesOf(each as Schema, [...path, ...below]) : []
  const allowed = words ?? (word === undefined ? undefined : [word])
  const own = allowed?.map(each => `=${String(each)}`) ?? [JSON.stringify(limits).replaceAll('"', '')]
  return [
    ...own.filter(each => each !== '{}').map(each => `${path.join('.')} ${each}`),
    ...Object.entries(properties).flatMap(([name, each]) => inner(each, name)),
    ...inner(additionalProperties, '*'),
    ...[items, ...anyOf, ...oneOf].flatMap(each => inner(each))
  ]
}

const readFields = (file: string) =>
  JSON.parse(readFileSync(join(import.meta.dirname, file), 'utf8')) as Record<string, string[]>
const ofOldest = readFields('fields-of-0.3.0.json')
const additions = {
  '0.4.0': readFields('fields-new-in-0.4.0.json'),
  '0.5.0': readFields('fields-new-in-0.5.0.json'),
  '0.6.0': readFields('fields-new-in-0.6.0.json')
}

/** Returns the fields and values that 0.3.0 does not know, and that no feature covers. A released feature covers only what it had then. */
function undecided(schema: z.ZodType, known: readonly FormatFeature[], form = 'descriptor'): string[] {
  return fieldsOf(schema).filter(line => {
    if (ofOldest[form]!.includes(line)) return false
    const [first = firstReleaseOfMinorVersion(instarVersion)] =
      Object.entries(additions).find(([, added]) => added[form]!.includes(line)) ?? []
    return !known.some(each => each.since === first && covers(each, line))
  })
}

function covers({ field, value }: FormatFeature, line: string): boolean {
  if (value !== undefined && line.startsWith(`${field} =`)) return value.test(line.slice(field.length + 2))
  // A new value of a field does not cover the fields below it.
  return line.startsWith(`${field} `) || (value === undefined && line.startsWith(`${field}.`))
}

test('each field and value that descriptors have gained names the first release that reads it', () => {
  expect(undecided(descriptorSchema, descriptorFeatures), 'Add a line to `features` in features.ts.').toEqual([])
  for (const feature of descriptorFeatures) {
    expect(
      fieldsOf(descriptorSchema).some(line => covers(feature, line)),
      feature.field
    ).toBe(true)
    expect(isLaterRelease(feature.since, instarVersion), feature.field).toBe(false)
  }
})

test('each setting that config.json has gained names the first release that reads it', () => {
  expect(undecided(storedConfigSchema, addedSettings, 'config'), 'Add a line to `addedSettings`.').toEqual([])
})

test('a new field and a new value are noticed until a feature covers them', () => {
  const grown = descriptorSchema.extend({
    channel: z.string().optional(),
    reverts: z.literal([true, 'all']).optional()
  })
  const since = firstReleaseOfMinorVersion(instarVersion)
  const channel = { field: 'channel', since }
  const reverts = (value: RegExp) => ({ field: 'reverts', value, since })
  expect(undecided(grown, descriptorFeatures)).toEqual(['channel {type:string}', 'reverts =all'])
  expect(undecided(grown, [...descriptorFeatures, channel, reverts(/^other$/)])).toEqual(['reverts =all'])
  expect(undecided(grown, [...descriptorFeatures, channel, reverts(/^all$/)])).toEqual([])
})

test('a released feature does not cover a new field below it', () => {
  const grown = z.object({ steps: z.object({ novelty: z.string() }) })
  expect(undecided(grown, descriptorFeatures)).toContain('steps.novelty {type:string}')
})

test('a descriptor needs the newest release among the features that it uses', () => {
  const known = [
    { field: 'classes.program.endpoints.*.kind', value: /^udp$/, since: '0.4.0' },
    { field: 'classes.program.migrate', since: '0.3.0' }
  ]
  const runtimeWith = (more: object): Descriptor['runtime'] => {
    const program = { files: {}, run: ['x'], config: [], ...more }
    return withMinimumInstarVersion(descriptor([], { classes: [classUpgrade(1), classUpgrade(1, { program })] }), known)
      .runtime
  }
  expect(runtimeWith({ endpoints: { web: { kind: 'tcp' } } })).toBe('>=0.0.0')
  expect(runtimeWith({ migrate: ['x'] })).toBe('>=0.3.0')
  expect(runtimeWith({ migrate: ['x'], endpoints: { web: { kind: 'tcp' }, dns: { kind: 'udp' } } })).toBe('>=0.4.0')
})

test.each([
  ['options.name=_transient_*', '>=0.6.0'],
  ['data/a.b=c*', '>=0.5.0']
])('a release that drops %s needs Instar %s', (name, runtime) => {
  const classes = [classUpgrade(1, { drops: ['comments', name] })]
  expect(withMinimumInstarVersion(descriptor([], { classes })).runtime).toBe(runtime)
})

const frozen = {
  halt: haltOrderSchema,
  ...admissionSchemas,
  certificate: certificateSchema,
  confirmation: witnessConfirmationSchema,
  invitation: invitationSchema,
  manifest: bundleManifestSchema
}

test.each(Object.entries(frozen))('the form "%s" is the one that 0.3.0 reads', (name, schema) => {
  const rule =
    'A peer of 0.3.0 would refuse the whole document. See §16 in docs/internals/formats.md for where new data can go.'
  expect(fieldsOf(schema), rule).toEqual(ofOldest[name])
})
