# The format of all C files, close to Prettier's. It is for clang-format 19, which both Debian 12 and Debian 13 have.
BasedOnStyle: LLVM
ColumnLimit: 132
ContinuationIndentWidth: 2
BreakBeforeBinaryOperators: NonAssignment
AllowShortFunctionsOnASingleLine: Empty
Cpp11BracedListStyle: false
InsertBraces: true
ReflowComments: false
SortIncludes: Never
AttributeMacros: [QEMU_SYMBOL]
