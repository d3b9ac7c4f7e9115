// Handles the variables in a compose file. A variable in a command or in `environment` becomes a placeholder, which each peer fills in. Any
// other variable needs a value at release time, and gets its default from the file. This module never reads the author's environment.

/** `$NAME`, `${NAME}`, or a form with a second text such as `${NAME:-default}`. */
interface Variable {
  readonly name: string
  readonly operator: string
  readonly text: string
}

// Markers use private-use Unicode characters. Docker Compose passes them through unchanged, and does not split a command at them.
const dollar = '\uE000'
const marked = /\uE001(\d+)\uE002/g

/** Replaces the variables of one compose file, and records which of them operators must or may set. */
export class ComposeVariables {
  /** The names of the configuration values that each operator must set. */
  readonly required = new Set<string>()
  /** The variables that were replaced by their default value, which is therefore fixed in the release. */
  readonly fixed = new Set<string>()
  readonly #mayBeSet = new Set<string>()
  readonly #marked: Variable[] = []

  /** The names of the configuration values that operators may set, but need not. */
  get optional(): string[] {
    return [...this.#mayBeSet].filter(name => !this.required.has(name)).sort()
  }

  /** Replaces each variable with a marker that survives Docker Compose. {@link toPlaceholders} later converts the markers. */
  mark(text: string): string {
    return replaceVariables(text, ({ name, operator, text: second }) => {
      const isRequired = operator === '' || operator.endsWith('?')
      ;(isRequired ? this.required : this.#mayBeSet).add(name)
      const variable = { name, operator, text: isRequired ? '' : this.mark(second) }
      return `\uE001${this.#marked.push(variable) - 1}\uE002`
    })
  }

  /** Registers a variable that the file names without a value, and returns its placeholder. */
  createPlaceholder(name: string, isRequired: boolean): string {
    ;(isRequired ? this.required : this.#mayBeSet).add(name)
    return `{${name}}`
  }

  /** Replaces each variable with its default. @param missing returns the text for a variable without a default */
  substituteDefaults(text: string, missing: (name: string) => string): string {
    return replaceVariables(text, ({ name, operator, text: second }) => {
      if (operator === '' || operator.endsWith('?')) return missing(name)
      this.fixed.add(name)
      return operator.endsWith('+') ? '' : this.substituteDefaults(second, missing)
    })
  }

  /** Converts the markers in a result of {@link mark} or {@link substituteDefaults} to placeholders, and restores literal dollar signs. */
  toPlaceholders(text: string): string {
    return text.replaceAll(dollar, '$').replace(marked, (_, index: string) => {
      const { name, operator, text: second } = this.#marked[Number(index)] as Variable
      if (operator === '' || operator.endsWith('?')) return `{${name}}`
      const inner = this.toPlaceholders(second)
      if (/[{}]/.test(inner.replace(/\{[^{}]*\}/g, '')))
        throw new Error(`the default of ${name} has too many braces; simplify it`)
      return `{${name}${operator}${inner}}`
    })
  }
}

/** Applies a function to all strings in a JSON value, but not to its keys. */
export function mapJsonStrings(value: unknown, change: (text: string) => string): unknown {
  if (typeof value === 'string') return change(value)
  if (Array.isArray(value)) return value.map(each => mapJsonStrings(each, change))
  if (typeof value !== 'object' || value === null) return value
  return Object.fromEntries(Object.entries(value).map(([key, each]) => [key, mapJsonStrings(each, change)]))
}

function replaceVariables(text: string, replace: (variable: Variable) => string): string {
  const start = /\$(?:\$|([A-Za-z_]\w*)|\{([A-Za-z_]\w*)(:?[-+?]|(?=\}))|\{)?/g
  let [result, done] = ['', 0]
  for (let found; (found = start.exec(text)) !== null; done = start.lastIndex) {
    const [whole, bare, name, operator = ''] = found
    result += text.slice(done, found.index)
    if (bare !== undefined) result += replace({ name: bare, operator: '', text: '' })
    else if (!whole.startsWith('${')) result += dollar
    else {
      const end = findClosingBrace(text, start.lastIndex)
      if (name === undefined || end < 0) throw new Error(`${text} has an invalid variable; write $$ for a dollar sign`)
      result += replace({ name, operator, text: text.slice(start.lastIndex, end) })
      start.lastIndex = end + 1
    }
  }
  return result + text.slice(done)
}

function findClosingBrace(text: string, from: number): number {
  for (let [at, depth] = [from, 1]; at < text.length; at++) {
    if (text[at] === '{') depth++
    if (text[at] === '}' && --depth === 0) return at
  }
  return -1
}
