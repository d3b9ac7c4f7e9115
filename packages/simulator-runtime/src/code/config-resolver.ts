import {
  describeGrant,
  formatGrantCommands,
  InstarError,
  listRequiredConfigNames,
  splitGrantName,
  type HostPlan,
  type ObjectPlan
} from '@instar/formats'
import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { ConfigValues } from '../definition/config.js'
import { createRequiredConfigValidator } from '../definition/define-program.js'
import type { FacadeCode } from './facade.js'
import { createOutOfContractError } from './call-errors.js'

type ConfiguredCode = Pick<FacadeCode, 'className' | 'version' | 'config'>
type ConfiguredVersions = Record<'past' | 'future', readonly ConfiguredCode[]> &
  Record<'object' | 'old', ConfiguredCode | undefined>

/**
 * Returns the configuration validator of the program that a host plan names. While the peer can still roll back without data loss, the
 * result also contains the validator of the old version.
 */
export function collectProgramConfigValidators({ className, object, rollback }: HostPlan): ConfiguredVersions {
  const of = ({ version, program }: ObjectPlan): ConfiguredCode | undefined =>
    program && {
      className,
      version,
      config: createRequiredConfigValidator(listRequiredConfigNames(program), program.optionalConfig)
    }
  const old = rollback?.by === 'exact' && rollback.isRepaired !== true ? of(rollback.object) : undefined
  return { object: of(object), past: [], future: [], old }
}

/** Turns the operator's values into `ctx.config` for the code of each version. Each validator runs once. */
export class ConfigResolver {
  readonly #values: ConfigValues
  readonly #results = new Map<StandardSchemaV1, StandardSchemaV1.Result<unknown>>()

  constructor(values: ConfigValues = {}) {
    this.#values = values
  }

  /** Returns `ctx.config`. @throws CallError OutOfContract if the code has no validator, or if its validator refuses the values */
  resolve(code: FacadeCode): unknown {
    if (code.config === undefined)
      throw createOutOfContractError(
        code,
        'ctx.config',
        'its class has no validator: add the option `config` to defineClass'
      )
    const result = this.#validate(code.config)
    if (result.issues !== undefined) throw createOutOfContractError(code, 'ctx.config', this.#describe(result.issues))
    return result.value
  }

  /** Describes the configuration values that are missing or invalid for this code. Returns `undefined` if the configuration is valid. */
  validateFor({ className, version, config }: ConfiguredCode): string | undefined {
    const issues = config && this.#validate(config).issues
    return issues && `${this.#describe(issues)} for ${className} version ${version}`
  }

  /** Like {@link validateFor}, for all code of a host. */
  validateAll({ object, past, future, old }: ConfiguredVersions): string | undefined {
    return [object, ...past, ...future, old]
      .map(each => each && this.validateFor(each))
      .find(problem => problem !== undefined)
  }

  /**
   * Lists the configuration keys that no validator reads. A Standard Schema validator does not expose its keys, so a Proxy records which
   * keys the validator reads.
   */
  listUnusedKeys({ object, past, future, old }: ConfiguredVersions): readonly string[] {
    const unread = new Set(Object.keys(this.#values))
    const get = (values: ConfigValues, name: string): string | undefined => {
      unread.delete(name)
      return values[name]
    }
    for (const code of [object, ...past, ...future, old]) {
      if (code?.config === undefined) continue
      const watched = new Proxy({ ...this.#values }, { get })
      const result = runValidator(code.config, watched)
      // Report no unused keys if validation failed, because the validator may not have read all its keys. Also report none if the validator
      // returned its input unchanged, because the class could then read any key later.
      if (result.issues !== undefined || result.value === watched) return []
    }
    return [...unread]
  }

  /** Checks that the configuration is valid for all code of a host. @throws InstarError ConfigNeeded */
  assertValid({ object, past, future, old }: ConfiguredVersions): void {
    const code = [object, ...past, ...future, old].find(each => each && this.validateFor(each) !== undefined)
    if (code?.config === undefined) return
    const grants = (this.#validate(code.config).issues ?? []).map(issue => splitGrantName(keyOf(issue) ?? ''))
    const commands = [
      ...(grants.includes(undefined) ? ['instar service config --set <name>'] : []),
      ...formatGrantCommands(grants.filter(each => each !== undefined))
    ]
    throw new InstarError('ConfigNeeded', `${this.validateFor(code)}: use \`${commands.join('` and `')}\`.`)
  }

  #validate(validator: StandardSchemaV1): StandardSchemaV1.Result<unknown> {
    const result = this.#results.get(validator) ?? runValidator(validator, { ...this.#values })
    this.#results.set(validator, result)
    return result
  }

  /**
   * Describes configuration problems. The description is announced to other peers, so it leaves out the validator's messages, which may
   * quote a secret.
   */
  #describe(issues: readonly StandardSchemaV1.Issue[]): string {
    const problems = issues.map(keyOf).map(name => {
      if (name === undefined) return 'the configuration is not valid'
      const allowed = describeGrant(name)
      if (allowed !== undefined) return `a grant that ${allowed} is missing`
      return `${name} is not ${Object.hasOwn(this.#values, name) ? 'valid' : 'set'}`
    })
    return [...new Set(problems)].join(' and ')
  }
}

function keyOf({ path: [first] = [] }: StandardSchemaV1.Issue): string | undefined {
  return first === undefined ? undefined : String(typeof first === 'object' ? first.key : first)
}

function runValidator(validator: StandardSchemaV1, values: ConfigValues): StandardSchemaV1.Result<unknown> {
  try {
    const result = validator['~standard'].validate(values)
    if (!(result instanceof Promise)) return result
    // Prevent an unhandled rejection. If code in a zod validator throws, the validator returns a rejected promise.
    result.catch(() => undefined)
  } catch {
    // Discard the validator's error, because its message can quote a secret.
  }
  return { issues: [{ message: 'the validator has failed' }] }
}
