// Converts the descriptors of a `.proto` file into the methods of a contract. This module is imported only by the code that the build
// generates for `.proto` files. So the protobuf library is part of the author's bundle, and a peer never loads it.

import type { StandardSchemaV1 } from '@standard-schema/spec'
import protobuf from 'protobufjs/light.js'
import type { Method } from './contract.js'
import type { GrpcSide, ProtoField, ProtoType } from './grpc.js'

export type { GrpcMethod } from './grpc.js'

/**
 * Builds the methods of a contract from the descriptors of `.proto` files.
 *
 * @param descriptors the JSON that protobuf.js writes for the files
 * @param paths the path of each method, such as `/shop.Prices/Get`, by its name in the contract
 */
export function grpcMethods<Methods>(descriptors: string, paths: Readonly<Record<keyof Methods, string>>): Methods {
  const root = protobuf.Root.fromJSON(JSON.parse(descriptors) as protobuf.INamespace)
  makeEnumsOpen(root)
  return Object.fromEntries(
    Object.entries<string>(paths).map(([name, path]) => [name, toMethod(root, path)])
  ) as Methods
}

/** The closed enums, for which programs drop any unknown number. In proto2, all enums are closed. */
const closedEnums = new WeakSet<object>()

/**
 * Makes protobuf.js keep the numbers that a closed enum does not define, instead of dropping them. A program's simulation object can then
 * see those numbers. The library has no public setting for this.
 */
function makeEnumsOpen({ nestedArray }: protobuf.Namespace): void {
  for (const each of nestedArray) {
    if (each instanceof protobuf.Namespace) makeEnumsOpen(each)
    const features = Reflect.get(each, '_features') as { readonly enum_type?: string }
    if (!(each instanceof protobuf.Enum) || features.enum_type !== 'CLOSED') continue
    closedEnums.add(each)
    Reflect.set(each, '_features', { ...features, enum_type: 'OPEN' })
  }
}

function toMethod(root: protobuf.Root, path: string): Method {
  const [, service = '', name = ''] = path.split('/')
  const method = root.lookupService(`.${service}`).methods[name] as protobuf.Method
  const [input, output] = [method.resolvedRequestType, method.resolvedResponseType] as [protobuf.Type, protobuf.Type]
  const request = toSide(input, method.requestStream)
  const response = toSide(output, method.responseStream)
  const toArguments = (args: unknown): unknown[] => {
    if (!Array.isArray(args) || args.length > 1) throw new TypeError('a gRPC method takes one request')
    const given: unknown = args[0] ?? {}
    // A request from a gRPC caller arrives as bytes, so decode it. Any other request is a plain object. Encode and then decode that object,
    // so that its default values are filled in too.
    return [request.decode(given instanceof Uint8Array ? given : request.encode(given))]
  }
  return {
    kind: method.options?.['idempotency_level'] === 'NO_SIDE_EFFECTS' ? 'query' : 'command',
    input: toValidator(toArguments),
    output: toValidator(value => validateMessage(output, value)),
    http: { verb: 'POST', path },
    grpc: { request, response, types: () => collectTypes([input, output]) }
  }
}

function toSide(type: protobuf.Type, isStream = false): GrpcSide {
  return {
    type: nameOf(type),
    isStream,
    encode: message => type.encode(type.fromObject(validateMessage(type, message))).finish(),
    decode(bytes) {
      const message = type.decode(bytes)
      const plain = type.toObject(message, { longs: BigInt, enums: String, defaults: true })
      removeUnsetFields(type, message, plain)
      return plain
    }
  }
}

/**
 * Whether the field has explicit presence, which means that a program can tell an unset field from one with the default value. In proto2
 * and in protobuf editions, fields have explicit presence by default. For a field whose type is a message, the result is true only if the
 * field is part of a oneof.
 */
function isOptional({ partOf, hasPresence, required, resolvedType }: protobuf.Field): boolean {
  return partOf !== null || (hasPresence && !required && !(resolvedType instanceof protobuf.Type))
}

/**
 * Removes the default values that decoding has filled in for unset optional fields. Otherwise a simulation object would forward those
 * values, and the program would assume that the caller had set them.
 */
function removeUnsetFields(type: protobuf.Type, message: object, plain: object): void {
  for (const field of type.fieldsArray) {
    const { name, resolvedType, map, repeated } = field
    if (!Object.hasOwn(message, name)) {
      if (isOptional(field)) Reflect.deleteProperty(plain, name)
    } else if (resolvedType instanceof protobuf.Type) {
      const itemsIn = (parent: object): object[] => {
        const value = Reflect.get(parent, name) as Record<string, object>
        return map || repeated ? Object.values(value) : [value]
      }
      const converted = itemsIn(plain)
      for (const [i, item] of itemsIn(message).entries()) removeUnsetFields(resolvedType, item, converted[i] as object)
    }
  }
}

function toValidator<T>(convert: (value: unknown) => T): StandardSchemaV1<T> {
  const validate = (value: unknown): StandardSchemaV1.Result<T> => {
    try {
      return { value: convert(value) }
    } catch (thrown) {
      return { issues: [{ message: (thrown as Error).message }] }
    }
  }
  return { '~standard': { version: 1, vendor: 'instar', validate } }
}

/**
 * Validates a plain object against a message type. Without this check, protobuf.js would silently turn 7.5 into 7, and drop a misspelt
 * field.
 * @throws TypeError
 */
function validateMessage(type: protobuf.Type, message: unknown): Record<string, unknown> {
  if (!isRecord(message)) throw new TypeError(`${nameOf(type)} must be an object`)
  const unknown = Object.keys(message).find(name => !Object.hasOwn(type.fields, name))
  const valueOf = ({ name }: protobuf.Field): unknown => (Object.hasOwn(message, name) ? message[name] : undefined)
  // An unknown field may belong to another version, so it is normally allowed. But refuse it if a non-optional field is missing too,
  // because the unknown field is then probably a misspelling.
  if (unknown !== undefined && type.fieldsArray.some(each => !isOptional(each) && valueOf(each) === undefined))
    throw new TypeError(`${nameOf(type)} has no field ${unknown}`)
  for (const field of type.fieldsArray) {
    const value = valueOf(field) ?? undefined
    if (value === undefined) continue
    const items = field.map ? isRecord(value) && Object.values(value) : field.repeated ? value : [value]
    if (!Array.isArray(items) || !items.every(item => matchesFieldType(field, item)))
      throw new TypeError(`${nameOf(field)} has a value that does not fit its type ${field.type}`)
  }
  for (const { name, fieldsArray } of type.oneofsArray)
    if (fieldsArray.filter(each => (valueOf(each) ?? undefined) !== undefined).length > 1)
      throw new TypeError(`${nameOf(type)} has several fields of the oneof ${name}`)
  return message
}

function matchesFieldType({ type, resolvedType }: protobuf.Field, value: unknown): boolean {
  if (resolvedType instanceof protobuf.Type) return isRecord(validateMessage(resolvedType, value))
  if (resolvedType !== null)
    return typeof value === 'string' ? Object.hasOwn(resolvedType.values, value) : Number.isInteger(value)
  if (type === 'bytes') return value instanceof Uint8Array
  const bits = Number(/\d+$/.exec(type)?.[0] ?? 0)
  if (bits === 0) return typeof value === (type === 'bool' ? 'boolean' : type === 'string' ? type : 'number')
  if (!Number.isSafeInteger(value) && !(bits === 64 && typeof value === 'bigint')) return false
  const whole = BigInt(value as number | bigint)
  return whole === (/^(uint|fixed)/.test(type) ? BigInt.asUintN(bits, whole) : BigInt.asIntN(bits, whole))
}

function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value) && !ArrayBuffer.isView(value)
}

function collectTypes(messages: readonly protobuf.Type[]): Record<string, ProtoType> {
  const types: Record<string, ProtoType> = {}
  const used = new Set<protobuf.Type | protobuf.Enum>(messages)
  for (const type of used) {
    // `reserved` can be undefined, although the types of protobuf.js do not say so.
    const reserved = ((type as Partial<typeof type>).reserved ?? []).filter(each => typeof each !== 'string')
    const isEnum = type instanceof protobuf.Enum
    const fields = isEnum
      ? Object.entries(type.values).map(([name, number]) => ({ name, number, type: '' }))
      : type.fieldsArray.map(toField)
    fields.sort((a, b) => a.number - b.number)
    types[nameOf(type)] = { kind: isEnum ? 'enum' : 'message', fields, reserved, isClosed: closedEnums.has(type) }
    if (!isEnum) for (const { resolvedType } of type.fieldsArray) if (resolvedType !== null) used.add(resolvedType)
  }
  return types
}

function toField(field: protobuf.Field): ProtoField {
  const { name, id: number, resolvedType } = field
  const form = formOf(field)
  const type = resolvedType === null ? field.type : nameOf(resolvedType)
  const encoding = field.delimited && !field.map ? 'DELIMITED' : 'LENGTH_PREFIXED'
  return { name, number, type, encoding, default: defaultOf(field), ...(form && { form }) }
}

function defaultOf(field: protobuf.Field): string {
  const { type, resolvedType, repeated, map } = field
  if (repeated || map || resolvedType instanceof protobuf.Type) return ''
  if (resolvedType !== null) return String(field.typeDefault)
  if (type === 'string' || type === 'bytes') return JSON.stringify(field.getOption('default') ?? '')
  return String(field.getOption('default') ?? (type === 'bool' ? false : 0))
}

function formOf(field: protobuf.Field): string | undefined {
  if (field instanceof protobuf.MapField) return `a map with ${field.keyType} keys`
  if (field.repeated) return 'repeated'
  if (field.required) return 'required'
  return field.partOf === null || field.partOf.isProto3Optional ? undefined : `in the oneof ${field.partOf.name}`
}

function nameOf({ fullName }: protobuf.ReflectionObject): string {
  return fullName.slice(1)
}
