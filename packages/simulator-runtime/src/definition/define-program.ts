import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { Contract } from '../contract/contract.js'
import type { GrpcDefinition } from '../contract/grpc.js'
import type { HttpRoute } from '../contract/route-url.js'
import { listCallableMethods } from '../contract/topic.js'
import type { ConfigValues } from './config.js'
import type { ClassDefinition } from './define-class.js'
import { optionalCommands, type ActiveProgramOptions, type ProgramOptions } from './program-options.js'

/** The part of a request's context through which a method reaches the running program. */
export interface ProgramContext {
  callProgram(route: HttpRoute, argument: unknown, grpc?: GrpcDefinition): Promise<unknown>
}

/** A transform that runs one of the program's own commands, such as its migration tool. Create it with {@link migrate}. */
export interface Migration {
  (): never
  readonly command: readonly string[]
}

/**
 * Defines a class that is an existing program; see docs/authoring/programs.md. Use the result like that of `defineClass`.
 *
 * @throws TypeError if a method of the contract is neither an HTTP route nor a topic, or if the options contradict each other
 */
export function defineProgram<C extends Contract>(
  contract: C,
  { calls, ...given }: ProgramOptions
): ClassDefinition<C> {
  const turnedOff: readonly string[] = optionalCommands.filter(name => given[name] === false)
  const options = Object.fromEntries(
    Object.entries(given).filter(([name]) => !turnedOff.includes(name))
  ) as ActiveProgramOptions
  assertConsistentOptions(contract.name, options)
  const { files, config = [], endpoints = defaultEndpoints(contract) } = options
  if (endpoints !== undefined && !('port' in endpoints) && listCallableMethods(contract).length > 0)
    throw new TypeError(
      `The routes of the program ${contract.name} need an endpoint with the name port: add it to \`endpoints\`.`
    )
  return {
    instar: 'class',
    format: 1,
    contract,
    implementation: createProgramProxyClass(contract),
    directory: {},
    ...(calls !== undefined && { calls }),
    ...(turnedOff.length > 0 && { turnedOff }),
    program: {
      ...options,
      ...(endpoints && { endpoints }),
      files: typeof files === 'string' ? { any: files } : files,
      config
    },
    config: createRequiredConfigValidator(config),
    exampleConfig: Object.fromEntries(config.map(name => [name, '']))
  }
}

/**
 * Defines the `transform` or `reverse.transform` of an upgrade as a command of the new program. The command converts the data folder
 * `{data}`, and exits with code 0. The command must change nothing else, because the peer also runs it in dry runs of the upgrade.
 */
export function migrate(command: readonly string[]): Migration {
  const refuse = (): never => {
    throw new TypeError('migrate(…) works only in an upgrade to a program: use defineProgram for `to`')
  }
  return Object.assign(refuse, { command })
}

function defaultEndpoints({ methods }: Contract): ProgramOptions['endpoints'] {
  return Object.values(methods).some(each => each.grpc !== undefined) ? { port: { kind: 'grpc' } } : undefined
}

function assertConsistentOptions(name: string, options: ActiveProgramOptions): void {
  const { config = [], rehearse = false, replicated, caughtUp, settled, endpoints = {}, processes = {} } = options
  for (const [placeholder, value = ''] of [
    ...[options, ...Object.values(processes)].flatMap(({ run, ready, env = {} }) => [run, ready, Object.values(env)]),
    caughtUp,
    settled,
    options.onUpgrade,
    ...Object.values(endpoints).map(each => each.ready)
  ]
    .flat()
    .join(' ')
    .matchAll(/(?<![$%{])\{([A-Z][A-Z0-9_]+)\}/g))
    if (!config.includes(value))
      throw new TypeError(`The command of the program ${name} uses ${placeholder}: add '${value}' to its \`config\`.`)
  if (caughtUp !== undefined && replicated !== true)
    throw new TypeError(
      `The program ${name} has a \`caughtUp\` check, which is for clusters: add \`replicated: true\`.`
    )
  if (replicated === true && rehearse !== false)
    throw new TypeError(`A copy of the replicated program ${name} could join the real cluster: remove \`rehearse\`.`)
}

/**
 * Returns a class whose methods forward each call to the running program, as a request to the method's route.
 * @throws TypeError if a method is not a route
 */
export function createProgramProxyClass(contract: Contract): ClassDefinition['implementation'] {
  class Program {
    constructor(readonly ctx: object) {}
  }
  for (const [name, { http, grpc }] of listCallableMethods(contract)) {
    if (http === undefined)
      throw new TypeError(
        `The method ${name} of the program ${contract.name} is not a route: define it with get, post, put, patch, del or topic.`
      )
    Object.defineProperty(Program.prototype, name, {
      writable: true,
      value(this: Program, argument: unknown) {
        return (this.ctx as ProgramContext).callProgram(http, argument, grpc)
      }
    })
  }
  return Program
}

/** Returns a configuration validator that requires the values in `names`, and also passes on those in `optional`. */
export function createRequiredConfigValidator(
  names: readonly string[],
  optional: readonly string[] = []
): StandardSchemaV1 {
  const validate = (values: unknown): StandardSchemaV1.Result<unknown> => {
    const entries = [...names, ...optional]
      .map(name => [name, (values as ConfigValues)[name]] as const)
      .filter(([name, value]) => value !== undefined || names.includes(name))
    const issues = entries.flatMap(([name, value]) => (value === undefined ? { message: 'not set', path: [name] } : []))
    return issues.length > 0 ? { issues } : { value: Object.fromEntries(entries) }
  }
  return { '~standard': { version: 1, vendor: 'instar', validate } }
}
