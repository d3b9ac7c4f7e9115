import { expect, test } from 'vitest'
import { extractErrorLine } from '../src/index.js'

// In each output, `>>` marks the line that explains the failure.
test.for(
  Object.entries({
    'a stack trace of Node.js': `Error: an old one that the program has logged
file:///app/main.mjs:3
throw new TypeError('no config')
^

>>TypeError: no config
    at file:///app/main.mjs:3:7 {
  code: 'E_CONFIG',
  error: 'details'
}

Node.js v24.21.0
`,
    'a module that Node.js does not find': `>>Error [ERR_MODULE_NOT_FOUND]: Cannot find package 'pg'
    at packageResolve (node:internal/modules/esm/resolve:873:9)

Node.js v24.21.0`,
    'a string that Node.js code throws': `throw 'no config'
^
>>no config
(Use \`node --trace-uncaught ...\` to show where the exception was thrown)

Node.js v24.21.0`,
    'a full heap': `<--- Last few GCs --->
>>FATAL ERROR: Reached heap limit Allocation failed - JavaScript heap out of memory
----- Native stack trace -----

 1: 0xe36196 node::OOMErrorHandler(char const*) [node]`,
    'a script of npm': `>>sh: 1: prisma: not found
npm error code 127
npm error command failed`,
    'a traceback of Python': `Traceback (most recent call last):
  File "app.py", line 2, in <module>
    os.environ['KEY']
KeyError: 'KEY'

During handling of the above exception, another exception occurred:

Traceback (most recent call last):
  File "app.py", line 4, in <module>
    raise ImproperlyConfigured('set KEY')
>>django.core.exceptions.ImproperlyConfigured: set KEY
[12] [INFO] Worker exiting (pid: 12)`,
    'a panic of Go': `>>panic: runtime error: invalid memory address or nil pointer dereference
[signal SIGSEGV: segmentation violation code=0x1 addr=0x0 pc=0x47b8f6]

goroutine 1 [running]:
main.(*Store).Error(0x0)
\t/app/main.go:9 +0x16
main.main()
\t/app/main.go:14 +0x1d
exit status 2`,
    'a chain of Java exceptions': `Exception in thread "main" java.lang.RuntimeException: could not start
\tat App.main(App.java:9)
Caused by: java.sql.SQLException: no connection
\tat Db.open(Db.java:4)
>>Caused by: java.net.ConnectException: Connection refused
\tat java.base/sun.nio.ch.Net.connect(Net.java:579)
\t... 2 more`,
    'a panic of Rust': `thread 'main' panicked at src/main.rs:2:5:
>>the port is taken
note: run with \`RUST_BACKTRACE=1\` environment variable to display a backtrace`,
    'a tool of PostgreSQL': `>>pg_dump: error: connection to server failed: Connection refused
\tIs the server running on that host and accepting TCP/IP connections?
pg_dump: hint: Try "pg_dump --help" for more information.`,
    'a farewell': '>>cannot open data.db\r\nFatal error, exiting.\r\nserver: shutting down\r\n\r\n',
    'a log with an old error': 'ERROR slow query\n1\n2\n3\n4\n>>no login with this password'
  })
)('quotes the explaining line of %s', ([, output]) => {
  expect(extractErrorLine(output.replace('>>', ''))).toBe(/>>(.*)/.exec(output)![1])
})

test('quotes nothing if no line explains anything', () => {
  expect(extractErrorLine('\n    at main (app.js:1:1)\nNode.js v24.21.0\n')).toBe('')
})

test('quotes one short line without control characters', () => {
  expect(extractErrorLine(`Error: \u001b${'x'.repeat(100_000)}`)).toMatch(/^Error: +x{292}$/)
})
