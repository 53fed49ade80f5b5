//! Reads a template into a tree.

use super::Error;

/// Names of all functions.
pub(super) const FUNCTIONS: [&str; 13] = [
    "env", "secret", "config", "join", "index", "len", "eq", "ne", "not", "and", "or", "print",
    "printf",
];
/// Maximum depth of blocks, and of parentheses.
const DEPTH_MAX: usize = 32;

pub(super) enum Node<'a> {
    Text(&'a str),
    /// Prints a value, or stores it if the action has a variable.
    Action(Action<'a>),
    Block {
        kind: Keyword,
        head: Action<'a>,
        body: Vec<Node<'a>>,
        otherwise: Vec<Node<'a>>,
    },
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Keyword {
    If,
    With,
    Range,
}

pub(super) struct Action<'a> {
    pub line: usize,
    pub variables: Vec<&'a str>,
    /// True for `=`, which changes existing variables, and false for `:=`.
    pub assigns: bool,
    pub pipeline: Pipeline<'a>,
}

/// Commands, each of which gets the result of the one before as its last argument.
pub(super) type Pipeline<'a> = Vec<Vec<Term<'a>>>;

pub(super) enum Term<'a> {
    Text(String),
    Number(i64),
    Bool(bool),
    /// A variable or `.`, and fields: `$label`, `.Node.ID`.
    Path(&'a str),
    Function(&'a str),
    Nested(Pipeline<'a>),
}

#[derive(PartialEq)]
enum Token<'a> {
    Word(&'a str),
    Quoted(String),
    Sign(&'static str),
}

/// Action that ends a list of nodes.
enum Stop<'a> {
    Finished,
    End,
    /// `else`, with the tokens that follow it.
    Else(Vec<Token<'a>>),
}

pub(super) fn template(content: &[u8]) -> Result<Vec<Node<'_>>, Error> {
    let mut parser = Parser { rest: "", line: 1 };
    let read = std::str::from_utf8(content).map_err(|_| "the content is not UTF-8 text".to_owned());
    let nodes = read.and_then(|text| {
        parser.rest = text;
        match parser.nodes(0)? {
            (nodes, Stop::Finished) => Ok(nodes),
            _ => Err("this end or else belongs to no if, with or range".into()),
        }
    });
    nodes.map_err(|problem| Error {
        line: parser.line,
        problem,
    })
}

struct Parser<'a> {
    rest: &'a str,
    line: usize,
}

impl<'a> Parser<'a> {
    fn take(&mut self, len: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(len);
        self.line += taken.matches('\n').count();
        self.rest = rest;
        taken
    }

    fn skip(&mut self, prefix: &str) -> bool {
        let is_there = self.rest.starts_with(prefix);
        if is_there {
            self.take(prefix.len());
        }
        is_there
    }

    fn skip_spaces(&mut self) {
        self.take(self.rest.len() - self.rest.trim_ascii_start().len());
    }

    fn nodes(&mut self, depth: usize) -> Result<(Vec<Node<'a>>, Stop<'a>), String> {
        let mut nodes = Vec::new();
        while let Some(start) = self.rest.find("{{") {
            let mut text = self.take(start);
            self.skip("{{");
            let after_dash = self.rest.strip_prefix('-');
            if after_dash.is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_whitespace())) {
                self.skip("-");
                text = text.trim_ascii_end();
            }
            nodes.push(Node::Text(text));
            let line = self.line;
            let Some(mut tokens) = self.tokens()? else {
                continue;
            };
            match tokens.as_slice() {
                [Token::Word("end")] => return Ok((nodes, Stop::End)),
                [Token::Word("else"), ..] => return Ok((nodes, Stop::Else(tokens.split_off(1)))),
                _ => nodes.push(self.node(&tokens, line, depth)?),
            }
        }
        nodes.push(Node::Text(self.take(self.rest.len())));
        Ok((nodes, Stop::Finished))
    }

    /// Returns an action, or reads the block that it begins.
    fn node(
        &mut self,
        tokens: &[Token<'a>],
        line: usize,
        depth: usize,
    ) -> Result<Node<'a>, String> {
        let (kind, head) = match tokens {
            [Token::Word("if"), head @ ..] => (Keyword::If, head),
            [Token::Word("with"), head @ ..] => (Keyword::With, head),
            [Token::Word("range"), head @ ..] => (Keyword::Range, head),
            _ => return action(tokens, line).map(Node::Action),
        };
        if depth == DEPTH_MAX {
            return Err(format!("more than {DEPTH_MAX} blocks are nested"));
        }
        let head = action(head, line)?;
        let unclosed = || format!("the block from line {line} has no {{{{end}}}}");
        let (body, stop) = self.nodes(depth + 1)?;
        let otherwise = match stop {
            Stop::End => Vec::new(),
            Stop::Else(tokens) => match tokens.first() {
                Some(Token::Word("if" | "with")) => {
                    vec![self.node(&tokens, self.line, depth + 1)?]
                }
                Some(_) => return Err("only if or with may follow else".into()),
                None => match self.nodes(depth + 1)? {
                    (nodes, Stop::End) => nodes,
                    _ => return Err(unclosed()),
                },
            },
            Stop::Finished => return Err(unclosed()),
        };
        Ok(Node::Block {
            kind,
            head,
            body,
            otherwise,
        })
    }

    /// Reads an action up to its closing braces. Returns `None` for a comment.
    fn tokens(&mut self) -> Result<Option<Vec<Token<'a>>>, String> {
        self.skip_spaces();
        let is_comment = self.skip("/*");
        if is_comment {
            self.take(self.rest.find("*/").ok_or("the comment has no end")? + 2);
        }
        let mut tokens = Vec::new();
        loop {
            self.skip_spaces();
            if self.skip("-}}") {
                self.skip_spaces();
                break;
            }
            if self.skip("}}") {
                break;
            }
            tokens.push(self.token()?);
        }
        Ok((!is_comment || !tokens.is_empty()).then_some(tokens))
    }

    fn token(&mut self) -> Result<Token<'a>, String> {
        let mut signs = [":=", "=", "|", "(", ")", ","].into_iter();
        if let Some(sign) = signs.find(|sign| self.skip(sign)) {
            return Ok(Token::Sign(sign));
        }
        if self.skip("`") {
            let text = self.take(self.rest.find('`').ok_or("the string has no end")?);
            self.skip("`");
            return Ok(Token::Quoted(text.into()));
        }
        if self.skip("\"") {
            return self.quoted().map(Token::Quoted);
        }
        let is_word = |c: char| c.is_alphanumeric() || "_.$-".contains(c);
        match self.rest.find(|c| !is_word(c)) {
            Some(len @ 1..) => Ok(Token::Word(self.take(len))),
            _ => Err("the action has an unexpected character, or no closing braces".into()),
        }
    }

    fn quoted(&mut self) -> Result<String, String> {
        let mut text = String::new();
        let mut chars = self.rest.char_indices();
        while let Some((at, c)) = chars.next() {
            text.push(match c {
                '"' => {
                    self.take(at + 1);
                    return Ok(text);
                }
                '\\' => match chars.next().map(|(_, escaped)| escaped) {
                    Some('n') => '\n',
                    Some('r') => '\r',
                    Some('t') => '\t',
                    Some(same @ ('"' | '\\')) => same,
                    _ => return Err(r#"use only \n, \r, \t, \" and \\ in a string"#.into()),
                },
                c => c,
            });
        }
        Err("the string has no end".into())
    }
}

fn action<'a>(tokens: &[Token<'a>], line: usize) -> Result<Action<'a>, String> {
    use Token::{Sign, Word};
    let (variables, sign, mut rest) = match tokens {
        [Word(a), Sign(","), Word(b), Sign(":="), rest @ ..] => (vec![*a, *b], ":=", rest),
        [Word(a), Sign(sign @ (":=" | "=")), rest @ ..] => (vec![*a], *sign, rest),
        rest => (Vec::new(), "", rest),
    };
    if !variables.iter().all(|name| name.starts_with('$')) {
        return Err("the name of a variable begins with $".into());
    }
    Ok(Action {
        line,
        variables,
        assigns: sign == "=",
        pipeline: pipeline(&mut rest, 0)?,
    })
}

/// Reads all tokens, or at a depth above 0 those up to the closing parenthesis.
fn pipeline<'a>(tokens: &mut &[Token<'a>], depth: usize) -> Result<Pipeline<'a>, String> {
    let (mut commands, mut terms) = (Vec::new(), Vec::new());
    loop {
        let token = tokens.split_off_first();
        match token {
            Some(Token::Word(text)) => terms.push(word(text)?),
            Some(Token::Quoted(text)) => terms.push(Term::Text(text.clone())),
            Some(Token::Sign("(")) if depth < DEPTH_MAX => {
                terms.push(Term::Nested(pipeline(tokens, depth + 1)?));
            }
            _ => {
                let is_value = terms.len() == 1 && commands.is_empty();
                if !is_value && !matches!(terms.first(), Some(Term::Function(_))) {
                    return Err("expected one value, or a function with its arguments".into());
                }
                commands.push(std::mem::take(&mut terms));
                match (token, depth) {
                    (Some(Token::Sign("|")), _) => {}
                    (None, 0) | (Some(Token::Sign(")")), 1..) => return Ok(commands),
                    _ => return Err("a parenthesis or another sign is out of place".into()),
                }
            }
        }
    }
}

fn word(text: &str) -> Result<Term<'_>, String> {
    match text {
        "true" | "false" => Ok(Term::Bool(text == "true")),
        _ if text.starts_with(['.', '$']) => Ok(Term::Path(text)),
        _ if FUNCTIONS.contains(&text) => Ok(Term::Function(text)),
        _ => text.parse().map(Term::Number).map_err(|_| {
            format!(
                "\"{text:.40}\" is not supported; use if, with, range, or one of the functions {}",
                FUNCTIONS.join(", ")
            )
        }),
    }
}
