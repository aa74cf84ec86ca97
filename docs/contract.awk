# Doxygen's input filter: turns the `//` contract at the top of a header into the file's description.
#
# A contract is plain text with `code` and "- " lists. Other indented lines, and lines between @code and @endcode, keep
# their layout. The filter prints one line for each input line, so that warnings have the right line numbers.

# Escapes the characters that Doxygen or Markdown would interpret, except between backticks.
function escape(text,    escaped, i, c, special) {
  for (i = 1; i <= length(text); ++i) {
    c = substr(text, i, 1)
    if (c == "`") in_code = !in_code
    special = index("\\@<>&#%\"", c) || substr(text, i, 2) == "--" || substr(text, i - 1, 3) == ">::"
    escaped = escaped (special && !in_code ? "\\" : "") c
  }
  return escaped
}

# Whether the previous line ended a sentence although this line's first word would have fitted on it.
function starts_paragraph(text,    words) {
  return split(text, words, " ") && previous ~ /\.$/ && length("// " previous " " words[1]) <= 120
}

# Prints a line without its newline, so that the next line can still append the start or end of a block to it.
function print_contract_line(text,    is_block) {
  if (text ~ /^ *@(end)?code$/) {
    fenced = text !~ /end/
    text = ""
  }
  if (text ~ /^ *(-|[0-9]+\.) / && !in_block) in_list = 1
  else if (text !~ /^ /) in_list = 0
  is_block = text == "" ? in_block : fenced || (text ~ /^ / && !in_list)

  if (is_block != in_block) printf "%s", (is_block ? " @code{.unparsed}" : " @endcode")
  else if (!in_block && !in_list && starts_paragraph(text)) printf "%s", " \\ilinebr"
  in_block = is_block
  previous = text
  printf "%s %s", (NR == 1 ? "/// @file\\ilinebr" : "\n///"), (in_block ? text : escape(text))
}

!in_body && /^\/\// {
  print_contract_line(substr($0, 4))
  next
}
!in_body && NR > 1 { print (in_block ? " @endcode" : "") }
{
  in_body = 1
  print
}
