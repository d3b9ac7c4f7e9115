// An author imports `prices.proto.ts` to get the methods of `prices.proto`. Each build writes that module from the `.proto` file. It is an
// ordinary file, so that editors, the compiler and the author's own tests see its types and methods.

import { randomUUID } from 'node:crypto'
import { existsSync, readFileSync, realpathSync, renameSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { basename, dirname, join, resolve } from 'node:path'
import { messageOf } from '@instar/core'
import type { Plugin } from 'esbuild'
import type Protobuf from 'protobufjs'
import { foldersFrom, projectFileCheck } from './project-files.js'

const firstWords = '// Instar writes this file'
const require_ = () => createRequire(import.meta.url)
/** Loads the library on first use. It thus stays out of the bundled command, which every peer runs. */
const library = () => require_()('protobufjs') as typeof Protobuf

/**
 * An esbuild plugin that keeps the module of each imported `.proto` file up to date.
 *
 * @param source absolute path of the author's module
 * @param onSource gets the path of each `.proto` file
 */
export function protoModules(source: string, onSource?: (path: string) => void): Plugin {
  const admit = (path: string): string => {
    onSource?.(path)
    const flaw = projectFileCheck(source)(realpathSync(path))
    if (flaw !== undefined) throw new Error(flaw)
    return realpathSync(path)
  }
  return {
    name: 'proto-modules',
    setup: build =>
      build.onResolve({ filter: /^\..*\.proto(\.[jt]s)?$/ }, ({ path, resolveDir }) => {
        const proto = resolve(resolveDir, path.replace(/\.[jt]s$/, ''))
        if (!existsSync(proto)) return undefined
        const module = join(realpathSync(dirname(proto)), `${basename(proto)}.ts`)
        try {
          const before = existsSync(module) ? readFileSync(module, 'utf8') : firstWords
          // The author has written this module by hand.
          if (!before.startsWith(firstWords)) return undefined
          const text = toModule(basename(proto), loadProto(proto, admit))
          if (text !== before) replace(module, text)
          return { path: module }
        } catch (thrown) {
          return { errors: [{ text: `${basename(proto)}: ${messageOf(thrown)}` }] }
        }
      })
  }
}

/** Two builds can run at the same time, and neither may read half a file. */
function replace(path: string, text: string): void {
  const written = `${path}.${randomUUID()}`
  writeFileSync(written, text)
  renameSync(written, path)
}

/** An import is looked up in the folder of the importing file, in each folder above it, and among the files that the library brings. */
export function loadProto(path: string, admit: (path: string) => string): Protobuf.Root {
  const root = new (library().Root)()
  const ownFiles = dirname(require_().resolve('protobufjs/package.json'))
  const missing = new Set<string>()
  root.resolvePath = (origin, target) => {
    const found = [...foldersFrom(dirname(origin || path)), ownFiles]
      .map(folder => resolve(folder, target))
      .find(each => existsSync(each))
    // Many imports only define options for other tools. So a missing file matters only if a type is missing too.
    if (found === undefined) missing.add(target)
    return found === undefined ? null : admit(found)
  }
  try {
    qualifyNames(root.loadSync(path, { keepCase: true }))
    return library().Root.fromJSON(root.toJSON())
  } catch (cause) {
    const hint = missing.size === 0 ? '' : `. Put ${[...missing].join(', ')} into its folder, or into a folder above it`
    throw new Error(`${messageOf(cause)}${hint}`, { cause })
  }
}

/** Replaces each name of a type by its full name. The library also searches below a scope, and can so find another type than protoc. */
function qualifyNames(scope: Protobuf.Namespace): void {
  const { Field, Namespace, Service, Type } = library()
  for (const method of scope instanceof Service ? scope.methodsArray : [])
    for (const side of ['requestType', 'responseType'] as const) method[side] = fullNameOf(method[side], scope)
  for (const each of [...scope.nestedArray, ...(scope instanceof Type ? scope.fieldsArray : [])]) {
    if (each instanceof Namespace) qualifyNames(each)
    if (!(each instanceof Field)) continue
    if (each.resolvedType !== null) each.type = fullNameOf(each.type, scope)
    if (each.extend !== undefined) each.extend = fullNameOf(each.extend, scope)
    // JSON has no infinity.
    const given: unknown = each.getOption('default')
    if (typeof given === 'number' && !Number.isFinite(given)) each.setOption('default', `${given}`)
  }
}

/** Searches from the innermost scope outwards. A name that protoc would not find stays as it is. */
function fullNameOf(name: string, scope: Protobuf.Namespace | null): string {
  if (scope === null) return name
  let found: Protobuf.ReflectionObject | undefined = scope
  for (const part of name.split('.')) found = (found as Protobuf.Namespace | undefined)?.nested?.[part]
  const { Enum, Type } = library()
  return found instanceof Type || found instanceof Enum ? found.fullName : fullNameOf(name, scope.parent)
}

type Declared = Protobuf.Type | Protobuf.Enum

function toModule(file: string, root: Protobuf.Root): string {
  const services = servicesIn(root)
  if (services.length === 0) throw new Error('it has no service: import the file that defines one')
  const methods = services.flatMap(each => each.methodsArray)
  const used = new Set<Declared>(
    methods.flatMap(each => [each.resolvedRequestType, each.resolvedResponseType] as Declared[])
  )
  for (const type of used)
    if ('fieldsArray' in type)
      for (const { resolvedType } of type.fieldsArray) if (resolvedType !== null) used.add(resolvedType)
  const typeName = namesFor([...used])
  const serviceName = namesFor(services)
  const entries = methods.map(({ name, parent, options, resolvedRequestType, resolvedResponseType }) => {
    const kind = options?.['idempotency_level'] === 'NO_SIDE_EFFECTS' ? 'query' : 'command'
    const key = `${serviceName(parent)}_${name}`
    return {
      type: `  ${key}: $.GrpcMethod<'${kind}', ${typeName(resolvedRequestType)}, ${typeName(resolvedResponseType)}>`,
      path: `  ${key}: '/${parent?.fullName.slice(1)}/${name}'`
    }
  })
  return [
    `${firstWords} from ${JSON.stringify(file)} at each build. Do not edit it.`,
    "import * as $ from '@instar/simulator-runtime/protobuf'",
    ...[...used].map(type => `\n${declarationOf(type, typeName)}`),
    `\nconst descriptors = ${JSON.stringify(JSON.stringify(root.toJSON()))}`,
    '\nexport default $.grpcMethods<{',
    ...entries.map(each => each.type),
    '}>(descriptors, {',
    entries.map(each => each.path).join(',\n'),
    '})\n'
  ].join('\n')
}

function servicesIn({ nestedArray }: Protobuf.Namespace): Protobuf.Service[] {
  const { Service, Namespace } = library()
  return nestedArray.flatMap(each =>
    each instanceof Service ? each : each instanceof Namespace ? servicesIn(each) : []
  )
}

type NameOf = (object: Protobuf.ReflectionObject | null) => string

/** Returns a function that gives each object its own name, or its full name with underscores if several have the same. */
function namesFor(all: readonly Protobuf.ReflectionObject[]): NameOf {
  return object => {
    const { name = '', fullName = '' } = object ?? {}
    // A name in lower case could be a keyword.
    const isUsable = /^(?!Uint8Array$)[A-Z]/.test(name) && all.every(each => each === object || each.name !== name)
    return isUsable ? name : fullName.replaceAll('.', '_').replace(/^_(?=.*_)/, '')
  }
}

function declarationOf(type: Declared, nameOf: NameOf): string {
  // An enum can also have a number that this version does not know.
  if (!('fieldsArray' in type))
    return `export type ${nameOf(type)} = ${Object.keys(type.values)
      .map(each => `'${each}' | `)
      .join('')}number`
  const lines = type.fieldsArray.map(field => {
    const { name, resolvedType, partOf, map, repeated, hasPresence, required } = field
    const key = /^\w+$/.test(name) ? name : JSON.stringify(name)
    const item = resolvedType === null ? scalarOf(field.type) : nameOf(resolvedType)
    if (map || repeated) return `  ${key}: ${map ? `{ [key: string]: ${item} }` : `${item}[]`}`
    const isMessage = resolvedType !== null && 'fieldsArray' in resolvedType
    if (partOf !== null || (hasPresence && !required && !isMessage)) return `  ${key}?: ${item} | undefined`
    return `  ${key}: ${item}${isMessage ? ' | null' : ''}`
  })
  return [`export interface ${nameOf(type)} {`, ...lines, '}'].join('\n')
}

function scalarOf(type: string): string {
  return { string: 'string', bool: 'boolean', bytes: 'Uint8Array' }[type] ?? (type.endsWith('64') ? 'bigint' : 'number')
}
