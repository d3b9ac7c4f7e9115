import { defineConfig } from 'oxlint'

/** Code in which the time and random numbers are inputs, so that runs are reproducible. */
const pure = [
  'packages/formats/src/**',
  'packages/core/src/**',
  'packages/scheduler/src/**',
  'packages/planner/src/**',
  'packages/program/src/supervisor/**'
]
const tests = ['packages/*/test/**', 'packages/*/src/**/*.test.ts', 'test/**']
/** Packages and scripts that may print to the console. */
const printing = ['packages/cli/**', 'packages/bench/**', 'packages/examples/**', 'scripts/**', ...tests]

const passItIn = 'time and chance are inputs here: take them as parameters'
const notThere = 'this package does no I/O: put it behind an input or an effect'
const printLines = 'a string is printed as one line, with a space for each line end: print an array of lines'
const printByIo = 'print with io or createCommandOutput: they clean foreign text, which could steer the terminal'
const noRawTmpdir = {
  name: 'node:os',
  importNames: ['tmpdir', 'default'],
  message: 'on macOS, tmpdir() lies behind a symbolic link: use createTemporaryFolder'
}

/** The rules without options of typescript-eslint's preset `strictTypeChecked`. Oxlint has the rules, but not the preset. */
const strict = `
  await-thenable no-array-delete no-base-to-string no-deprecated no-duplicate-enum-values
  no-duplicate-type-constituents no-dynamic-delete no-empty-object-type no-explicit-any no-extra-non-null-assertion
  no-extraneous-class no-floating-promises no-for-in-array no-generated-empty-object-type no-implied-eval
  no-invalid-void-type no-meaningless-void-operator no-misused-new no-misused-promises no-misused-spread
  no-mixed-enums no-namespace no-non-null-asserted-nullish-coalescing no-non-null-asserted-optional-chain
  no-non-null-assertion no-redundant-type-constituents no-require-imports no-this-alias
  no-unnecessary-boolean-literal-compare no-unnecessary-template-expression no-unnecessary-type-arguments
  no-unnecessary-type-assertion no-unnecessary-type-constraint no-unnecessary-type-conversion no-unsafe-argument
  no-unsafe-assignment no-unsafe-call no-unsafe-declaration-merging no-unsafe-enum-comparison no-unsafe-function-type
  no-unsafe-member-access no-unsafe-return no-unsafe-unary-minus no-useless-default-assignment no-wrapper-object-types
  only-throw-error prefer-as-const prefer-literal-enum-member prefer-namespace-keyword prefer-promise-reject-errors
  prefer-reduce-type-parameter prefer-return-this-type related-getter-setter-pairs triple-slash-reference
  unbound-method unified-signatures use-unknown-in-catch-callback-variable`

export default defineConfig({
  ignorePatterns: ['**/dist/', '**/vectors/', '**/*.proto.ts'],
  options: { typeAware: true, reportUnusedDisableDirectives: 'error' },
  plugins: ['typescript'],
  // Oxlint has no rule no-restricted-syntax of its own.
  jsPlugins: [{ name: 'eslint-js', specifier: 'oxlint-plugin-eslint' }],
  categories: { correctness: 'off' },
  rules: {
    eqeqeq: 'error',
    'no-unused-vars': ['error', { argsIgnorePattern: '^_', varsIgnorePattern: '^_' }],
    'no-warning-comments': ['error', { terms: ['fixme', 'xxx'], location: 'anywhere' }],
    'prefer-const': 'error'
  },
  overrides: [
    {
      files: ['**/*.{ts,tsx}'],
      rules: {
        ...Object.fromEntries(
          strict
            .trim()
            .split(/\s+/)
            .map(rule => [`typescript/${rule}`, 'error'])
        ),
        'no-array-constructor': 'error',
        'no-console': 'error',
        'no-unused-expressions': 'error',
        'no-useless-constructor': 'error',
        'no-var': 'error',
        'prefer-rest-params': 'error',
        'prefer-spread': 'error',
        'typescript/ban-ts-comment': ['error', { minimumDescriptionLength: 10 }],
        'typescript/consistent-type-imports': 'error',
        'typescript/restrict-plus-operands': [
          'error',
          { allowAny: false, allowBoolean: false, allowNullish: false, allowNumberAndString: false, allowRegExp: false }
        ],
        'typescript/return-await': ['error', 'error-handling-correctness-only'],
        'typescript/switch-exhaustiveness-check': ['error', { considerDefaultExhaustiveForUnions: true }],
        // Numbers convert to text predictably, so template strings may contain them.
        'typescript/restrict-template-expressions': ['error', { allowNumber: true }],
        // `close: () => server.close()` is clear without braces, so shorthand arrows may return void.
        'typescript/no-confusing-void-expression': [
          'error',
          { ignoreArrowShorthand: true, ignoreVoidReturningFunctions: true }
        ],
        // Allow `while (true)`, the usual form of a loop that reads messages.
        'typescript/no-unnecessary-condition': ['error', { allowConstantLoopConditions: 'only-allowed-literals' }]
      }
    },
    { files: printing, rules: { 'no-console': 'off' } },
    {
      files: ['packages/*/src/**'],
      excludeFiles: ['packages/cli/src/skeleton/**', ...tests],
      rules: { 'no-restricted-imports': ['error', noRawTmpdir] }
    },
    {
      files: ['packages/cli/src/**/*.ts'],
      excludeFiles: ['packages/cli/src/process-io.ts', 'packages/cli/src/skeleton/**', ...tests],
      rules: {
        'no-console': 'error',
        'no-restricted-properties': [
          'error',
          ...['stdout', 'stderr'].map(property => ({ object: 'process', property, message: printByIo }))
        ],
        'no-restricted-imports': [
          'error',
          noRawTmpdir,
          ...['log-update', 'node:process', 'node:console'].map(name => ({ name, message: printByIo }))
        ]
      }
    },
    {
      files: ['packages/cli/src/**/*.ts'],
      excludeFiles: [
        ...['output/output.ts', 'docs-page.ts', 'output/lines.ts'].map(file => `packages/cli/src/${file}`),
        ...tests
      ],
      rules: {
        'eslint-js/no-restricted-syntax': [
          'error',
          {
            selector: `:function CallExpression[callee.property.name="join"][arguments.0.value="\n"]:not(CallExpression[callee.property.name="addHelpText"] *)`,
            message: printLines
          },
          {
            selector: `CallExpression[callee.property.name=/^(line|result|out|err)$/] TemplateElement[value.raw=/\\\\n/]`,
            message: printLines
          }
        ]
      }
    },
    {
      files: tests,
      rules: {
        // In a test, a wrong `!` assertion only makes the test fail.
        'typescript/no-non-null-assertion': 'off',
        // Tests need no type annotations, so their values may have the type `any`.
        ...Object.fromEntries(
          ['argument', 'assignment', 'call', 'member-access', 'return'].map(use => [
            `typescript/no-unsafe-${use}`,
            'off'
          ])
        )
      }
    },
    {
      files: pure,
      excludeFiles: tests,
      rules: {
        'no-restricted-properties': [
          'error',
          { object: 'Date', property: 'now', message: passItIn },
          { object: 'Math', property: 'random', message: passItIn },
          { property: 'localeCompare', message: 'its answer depends on the machine: compare with < and >' },
          { property: 'toLocaleString', message: 'its answer depends on the machine' }
        ],
        'eslint-js/no-restricted-syntax': [
          'error',
          { selector: "NewExpression[callee.name='Date'][arguments.length=0]", message: passItIn },
          { selector: "CallExpression[callee.name='Date']", message: passItIn },
          { selector: 'ImportExpression', message: notThere }
        ],
        'no-restricted-globals': [
          'error',
          { name: 'performance', message: passItIn },
          { name: 'crypto', message: passItIn },
          ...['process', 'globalThis', 'setTimeout', 'setInterval', 'setImmediate', 'queueMicrotask', 'fetch'].map(
            name => ({ name, message: notThere })
          )
        ],
        'no-restricted-imports': [
          'error',
          {
            patterns: [
              { regex: '^node:', message: notThere },
              { regex: '^@noble/', importNamePattern: '^random', message: passItIn }
            ]
          }
        ]
      }
    }
  ]
})
