// An author imports `prices.proto.ts` to get the methods of `prices.proto`. Each build generates that TypeScript module from the `.proto`
// file. The module is an ordinary file on disk, so that editors, the compiler and the author's own tests see its types and methods.

import { randomUUID } from 'node:crypto'
import { existsSync, readFileSync, realpathSync, renameSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { basename, dirname, join, resolve } from 'node:path'
import { messageOf } from '@instar/formats'
import type { Plugin } from 'esbuild'
import type Protobuf from 'protobufjs'
import { createProjectFileValidator, listFolderAndAncestors } from './project-files.js'

const generatedFileMarker = '// Instar writes this file'
const require_ = () => createRequire(import.meta.url)
/** Loads `protobufjs` on first use. This keeps the library out of the bundled `instar` command, which every peer runs. */
const loadProtobufjs = () => require_()('protobufjs') as typeof Protobuf

/**
 * An esbuild plugin that keeps the module of each imported `.proto` file up to date.
 *
 * @param source absolute path of the author's module
 * @param onSource is called with the path of each `.proto` file
 */
export function createProtoModulesPlugin(source: string, onSource?: (path: string) => void): Plugin {
  const admit = (path: string): string => {
    onSource?.(path)
    const problem = createProjectFileValidator(source)(realpathSync(path))
    if (problem !== undefined) throw new Error(problem)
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
          const before = existsSync(module) ? readFileSync(module, 'utf8') : generatedFileMarker
          // Do not overwrite a module that lacks the generated header, because the author has written it by hand.
          if (!before.startsWith(generatedFileMarker)) return undefined
          const text = generateModuleSource(basename(proto), loadProto(proto, admit))
          if (text !== before) writeAtomically(module, text)
          return { path: module }
        } catch (thrown) {
          return { errors: [{ text: `${basename(proto)}: ${messageOf(thrown)}` }] }
        }
      })
  }
}

/** Replaces a file atomically, so that a concurrent build never reads a partly written file. */
function writeAtomically(path: string, text: string): void {
  const written = `${path}.${randomUUID()}`
  writeFileSync(written, text)
  renameSync(written, path)
}

/**
 * Loads a `.proto` file with its imports. An import is looked up in the folder of the importing file, in each folder above it, and among
 * the files that `protobufjs` ships.
 */
export function loadProto(path: string, admit: (path: string) => string): Protobuf.Root {
  const root = new (loadProtobufjs().Root)()
  const ownFiles = dirname(require_().resolve('protobufjs/package.json'))
  const missing = new Set<string>()
  root.resolvePath = (origin, target) => {
    const found = [...listFolderAndAncestors(dirname(origin || path)), ownFiles]
      .map(folder => resolve(folder, target))
      .find(each => existsSync(each))
    // Do not fail yet if an imported file is missing, because many imports only define options for other tools. A missing file matters only
    // if a type is missing too.
    if (found === undefined) missing.add(target)
    return found === undefined ? null : admit(found)
  }
  try {
    qualifyNames(root.loadSync(path, { keepCase: true }))
    return loadProtobufjs().Root.fromJSON(root.toJSON())
  } catch (cause) {
    const hint = missing.size === 0 ? '' : `. Put ${[...missing].join(', ')} into its folder, or into a folder above it`
    throw new Error(`${messageOf(cause)}${hint}`, { cause })
  }
}

/**
 * Replaces each type name with its fully qualified name. Otherwise `protobufjs`, which also searches nested scopes, could resolve a name to
 * a different type than protoc does.
 */
function qualifyNames(scope: Protobuf.Namespace): void {
  const { Field, Namespace, Service, Type } = loadProtobufjs()
  for (const method of scope instanceof Service ? scope.methodsArray : [])
    for (const side of ['requestType', 'responseType'] as const) method[side] = resolveFullName(method[side], scope)
  for (const each of [...scope.nestedArray, ...(scope instanceof Type ? scope.fieldsArray : [])]) {
    if (each instanceof Namespace) qualifyNames(each)
    if (!(each instanceof Field)) continue
    if (each.resolvedType !== null) each.type = resolveFullName(each.type, scope)
    if (each.extend !== undefined) each.extend = resolveFullName(each.extend, scope)
    // Store an infinite or NaN default as a string, because JSON cannot represent it.
    const given: unknown = each.getOption('default')
    if (typeof given === 'number' && !Number.isFinite(given)) each.setOption('default', `${given}`)
  }
}

/** Resolves a type name as protoc does, from the innermost scope outwards. A name that is not found stays unchanged. */
function resolveFullName(name: string, scope: Protobuf.Namespace | null): string {
  if (scope === null) return name
  let found: Protobuf.ReflectionObject | undefined = scope
  for (const part of name.split('.')) found = (found as Protobuf.Namespace | undefined)?.nested?.[part]
  const { Enum, Type } = loadProtobufjs()
  return found instanceof Type || found instanceof Enum ? found.fullName : resolveFullName(name, scope.parent)
}

type DeclaredType = Protobuf.Type | Protobuf.Enum

function generateModuleSource(file: string, root: Protobuf.Root): string {
  const services = collectServices(root)
  if (services.length === 0) throw new Error('it has no service: import the file that defines one')
  const methods = services.flatMap(each => each.methodsArray)
  const used = new Set<DeclaredType>(
    methods.flatMap(each => [each.resolvedRequestType, each.resolvedResponseType] as DeclaredType[])
  )
  for (const type of used)
    if ('fieldsArray' in type)
      for (const { resolvedType } of type.fieldsArray) if (resolvedType !== null) used.add(resolvedType)
  const typeName = createNamer([...used])
  const serviceName = createNamer(services)
  const entries = methods.map(({ name, parent, options, resolvedRequestType, resolvedResponseType }) => {
    const kind = options?.['idempotency_level'] === 'NO_SIDE_EFFECTS' ? 'query' : 'command'
    const key = `${serviceName(parent)}_${name}`
    return {
      type: `  ${key}: $.GrpcMethod<'${kind}', ${typeName(resolvedRequestType)}, ${typeName(resolvedResponseType)}>`,
      path: `  ${key}: '/${parent?.fullName.slice(1)}/${name}'`
    }
  })
  return [
    `${generatedFileMarker} from ${JSON.stringify(file)} at each build. Do not edit it.`,
    "import * as $ from '@instar/simulator-runtime/protobuf'",
    ...[...used].map(type => `\n${generateTypeDeclaration(type, typeName)}`),
    `\nconst descriptors = ${JSON.stringify(JSON.stringify(root.toJSON()))}`,
    '\nexport default $.grpcMethods<{',
    ...entries.map(each => each.type),
    '}>(descriptors, {',
    entries.map(each => each.path).join(',\n'),
    '})\n'
  ].join('\n')
}

function collectServices({ nestedArray }: Protobuf.Namespace): Protobuf.Service[] {
  const { Service, Namespace } = loadProtobufjs()
  return nestedArray.flatMap(each =>
    each instanceof Service ? each : each instanceof Namespace ? collectServices(each) : []
  )
}

type NameOf = (object: Protobuf.ReflectionObject | null) => string

/**
 * Returns a function that names each protobuf object in the generated code. It uses the short name, or the full name with underscores if
 * the short name is ambiguous.
 */
function createNamer(all: readonly Protobuf.ReflectionObject[]): NameOf {
  return object => {
    const { name = '', fullName = '' } = object ?? {}
    // Use the short name only if it starts with a capital letter, because a lower-case name could be a TypeScript keyword.
    const isUsable = /^(?!Uint8Array$)[A-Z]/.test(name) && all.every(each => each === object || each.name !== name)
    return isUsable ? name : fullName.replaceAll('.', '_').replace(/^_(?=.*_)/, '')
  }
}

function generateTypeDeclaration(type: DeclaredType, nameOf: NameOf): string {
  // The type includes `number`, because a message can contain an enum value that this version does not know.
  if (!('fieldsArray' in type))
    return `export type ${nameOf(type)} = ${Object.keys(type.values)
      .map(each => `'${each}' | `)
      .join('')}number`
  const lines = type.fieldsArray.map(field => {
    const { name, resolvedType, partOf, map, repeated, hasPresence, required } = field
    const key = /^\w+$/.test(name) ? name : JSON.stringify(name)
    const item = resolvedType === null ? toScalarType(field.type) : nameOf(resolvedType)
    if (map || repeated) return `  ${key}: ${map ? `{ [key: string]: ${item} }` : `${item}[]`}`
    const isMessage = resolvedType !== null && 'fieldsArray' in resolvedType
    if (partOf !== null || (hasPresence && !required && !isMessage)) return `  ${key}?: ${item} | undefined`
    return `  ${key}: ${item}${isMessage ? ' | null' : ''}`
  })
  return [`export interface ${nameOf(type)} {`, ...lines, '}'].join('\n')
}

function toScalarType(type: string): string {
  return { string: 'string', bool: 'boolean', bytes: 'Uint8Array' }[type] ?? (type.endsWith('64') ? 'bigint' : 'number')
}
