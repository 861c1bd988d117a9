//! The grammar of S3 Select, over the tokens of sqlparser.
//!
//! The library's own expressions lack `MISSING` and wildcards in paths, and their depth has no bound before the tree is built.
//!
//! Always holds: each token is either understood or refused, and none is read twice.

mod call;
mod expression;

use crate::error::{Error, Result, fail, shown};
use crate::limits::SQL_BYTES_MAX;
use crate::query::{Expression, Name, Operator, Query, Step, check_depth};
use crate::timestamp::Timestamp;
use crate::value::Typing;
use sqlparser::dialect::Dialect;
use sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer, Word};

/// Words of this grammar that are names only in quotes or after a dot.
const RESERVED: &str = "AND AS BETWEEN CASE ELSE END ESCAPE FOR FROM IN IS LIKE LIMIT NOT OR THEN WHEN WHERE";
/// The same for SQL that S3 Select lacks.
const LACKING: &str = "ALL ALTER COLLATE CREATE CROSS DELETE DISTINCT DROP EXCEPT EXISTS FETCH FILTER FULL GROUP HAVING ILIKE INNER INSERT \
    INTERSECT INTERVAL INTO JOIN LEFT NATURAL OFFSET ORDER OVER PIVOT REGEXP RIGHT SELECT SIMILAR TOP UNION UNPIVOT UPDATE WINDOW WITH";

#[derive(Debug)]
struct SelectDialect;

impl Dialect for SelectDialect {
    fn is_identifier_start(&self, character: char) -> bool {
        character.is_alphabetic() || character == '_'
    }

    fn is_identifier_part(&self, character: char) -> bool {
        character.is_alphanumeric() || matches!(character, '_' | '$')
    }
}

struct Parser {
    tokens: sqlparser::parser::Parser<'static>,
    query: Query,
    depth: usize,
    now: Timestamp,
}

pub(crate) fn parse(sql: &str, is_csv: bool, now: Timestamp) -> Result<Query> {
    if sql.len() > SQL_BYTES_MAX {
        fail!(ExpressionTooLong, "The SQL has {} bytes. The limit is {SQL_BYTES_MAX}.", sql.len());
    }
    let tokens = sqlparser::parser::Parser::new(&SelectDialect).with_tokens_with_locations(tokenize(sql)?);
    let typing = if is_csv { Typing::Converting } else { Typing::Strict };
    let mut parser = Parser { tokens, query: Query { typing, ..Query::default() }, depth: 0, now };
    parser.statement(is_csv)?;
    let query = parser.query;
    let reads_columns = query.items.iter().any(|(_, item)| item.contains(|operator| matches!(operator, Operator::Column(_))));
    if reads_columns && !query.aggregates.is_empty() {
        fail!(UnsupportedSqlStructure, "A column beside an aggregate needs GROUP BY, which S3 Select does not support.");
    }
    let mut of_each_record = query.aggregates.iter().map(|(_, operand)| operand).chain(&query.filter);
    if of_each_record.any(|expression| expression.contains(|operator| matches!(operator, Operator::Aggregate(_)))) {
        fail!(UnsupportedSqlStructure, "An aggregate cannot stand in WHERE or in another aggregate.");
    }
    Ok(query)
}

fn tokenize(sql: &str) -> Result<Vec<TokenWithSpan>> {
    // The library takes `._id` only after a word. So that `a[0]._id` works, it sees each `]` as one.
    let word = Token::make_word("]", None);
    let replace = |found: TokenWithSpan, old: &Token, new: &Token| {
        if found.token == *old { TokenWithSpan::new(new.clone(), found.span) } else { found }
    };
    let mut tokens = Vec::new();
    Tokenizer::new(&SelectDialect, sql.trim_start_matches('\u{feff}'))
        .tokenize_with_location_into_buf_with_mapper(&mut tokens, |found| replace(found, &Token::RBracket, &word))
        .map_err(|error| Error::new("LexerInvalidLiteral", format!("The SQL cannot be read: {:.200}.", error.to_string())))?;
    Ok(tokens.into_iter().map(|found| replace(found, &word, &Token::RBracket)).collect())
}

fn is_among(words: &str, word: &str) -> bool {
    words.split(' ').any(|listed| listed.eq_ignore_ascii_case(word))
}

impl Parser {
    fn statement(&mut self, is_csv: bool) -> Result<()> {
        self.expect_word("SELECT")?;
        let mut starred = None;
        if (self.peek(1), self.peek(2)) == (&Token::Period, &Token::Mul) {
            starred = Some(self.name()?);
            self.expect(Token::Period)?;
        }
        if !self.take(Token::Mul) {
            self.list(Parser::item)?;
        } else if self.take(Token::Comma) {
            fail!(ParseAsteriskIsNotAloneInSelectList, "* must stand alone in the SELECT list.");
        }
        self.expect_word("FROM")?;
        let aliases = self.source(is_csv)?;
        if self.take_word("WHERE") {
            self.query.filter = Some(self.expression()?);
        }
        if self.take_word("LIMIT") {
            self.query.limit = Some(self.whole_number()?);
        }
        self.take(Token::SemiColon);
        if *self.peek(0) != Token::EOF {
            return self.unexpected("the end of the query");
        }
        let is_record = |name: &Name| aliases.iter().any(|alias| name.matches(alias));
        if let Some(name) = starred.filter(|name| !is_record(name)) {
            fail!(InvalidTableAlias, "{} is not the alias that FROM gives.", shown(&name.text));
        }
        for path in self.query.columns.iter_mut().filter(|path| !is_csv || path.len() > 1) {
            if matches!(&path[0], Step::Member(name) if is_record(name)) {
                path.remove(0);
            }
        }
        Ok(())
    }

    fn item(&mut self) -> Result<()> {
        let expression = self.expression()?;
        let own = if let Operator::Column(column) = expression.operator { last_name(&self.query.columns[column]) } else { None };
        let name = self.alias()?.or(own).unwrap_or_else(|| format!("_{}", self.query.items.len() + 1));
        self.query.items.push((name, expression));
        Ok(())
    }

    /// What follows `FROM`. Returns the names that stand for a record.
    fn source(&mut self, is_csv: bool) -> Result<Vec<String>> {
        if *self.peek(0) == Token::LParen {
            fail!(UnsupportedSqlStructure, "S3 Select does not support a subquery.");
        }
        self.expect_word("S3Object")?;
        let mut path = self.steps(Vec::new())?;
        if matches!(path.first(), Some(Step::AllElements)) {
            path.remove(0);
        }
        if is_csv && !path.is_empty() {
            fail!(InvalidKeyPath, "A path after S3Object needs JSON input.");
        }
        let implied = || vec!["S3Object".to_owned(), last_name(&path).unwrap_or_else(|| "_1".to_owned())];
        let aliases = self.alias()?.map_or_else(implied, |alias| vec![alias]);
        if self.take(Token::Comma) {
            fail!(MultipleDataSourcesUnsupported, "S3 Select does not support a JOIN of several sources.");
        }
        self.query.source = path;
        Ok(aliases)
    }

    fn alias(&mut self) -> Result<Option<String>> {
        Ok(if self.take_word("AS") || self.is_at_name() { Some(self.name()?.text) } else { None })
    }

    fn column(&mut self, takes_wildcards: bool) -> Result<Expression> {
        let first = Step::Member(self.name()?);
        let path = self.steps(vec![first])?;
        if !takes_wildcards && path.iter().any(|step| matches!(step, Step::AllMembers | Step::AllElements)) {
            fail!(ParseInvalidContextForWildcardInSelectList, "A path with a wildcard can stand only in FROM, or after IN.");
        }
        self.query.columns.push(path);
        Expression::new(Operator::Column(self.query.columns.len() - 1), [])
    }

    fn steps(&mut self, mut path: Vec<Step>) -> Result<Vec<Step>> {
        loop {
            check_depth(path.len())?;
            if self.take(Token::Period) {
                path.push(if self.take(Token::Mul) { Step::AllMembers } else { Step::Member(self.name()?) });
            } else if self.take(Token::LBracket) {
                path.push(match self.peek(0).clone() {
                    Token::Mul => self.taken(Step::AllElements),
                    Token::SingleQuotedString(text) => self.taken(Step::Member(Name { text, is_quoted: true })),
                    _ => Step::Index(self.whole_number()?),
                });
                self.expect(Token::RBracket)?;
            } else {
                return Ok(path);
            }
        }
    }

    fn is_at_name(&self) -> bool {
        matches!(self.peek(0), Token::Word(_)) && !is_among(RESERVED, self.word()) && !is_among(LACKING, self.word())
    }

    fn name(&mut self) -> Result<Name> {
        let Token::Word(Word { value, quote_style, .. }) = self.peek(0).clone() else { return self.unexpected("a name") };
        Ok(self.taken(Name { text: value, is_quoted: quote_style.is_some() }))
    }

    fn whole_number<T: std::str::FromStr>(&mut self) -> Result<T> {
        if let Token::Number(digits, false) = self.peek(0)
            && let Ok(number) = digits.parse()
        {
            return Ok(self.taken(number));
        }
        self.unexpected("a whole number from 0 up")
    }

    fn list<T>(&mut self, element: fn(&mut Parser) -> Result<T>) -> Result<Vec<T>> {
        let mut elements = vec![element(self)?];
        while self.take(Token::Comma) {
            elements.push(element(self)?);
        }
        Ok(elements)
    }

    fn peek(&self, ahead: usize) -> &Token {
        &self.tokens.peek_nth_token_ref(ahead).token
    }

    /// The next token if it is a word without quotes, else "".
    fn word(&self) -> &str {
        if let Token::Word(Word { value, quote_style: None, .. }) = self.peek(0) { value } else { "" }
    }

    /// Pass the next token, which stands for `meaning`.
    fn taken<T>(&mut self, meaning: T) -> T {
        self.tokens.advance_token();
        meaning
    }

    fn take(&mut self, token: Token) -> bool {
        self.tokens.consume_token(&token)
    }

    fn take_word(&mut self, word: &str) -> bool {
        self.word().eq_ignore_ascii_case(word) && self.taken(true)
    }

    fn expect(&mut self, token: Token) -> Result<()> {
        if self.tokens.consume_token(&token) { Ok(()) } else { self.unexpected(&shown(&token.to_string())) }
    }

    fn expect_word(&mut self, word: &str) -> Result<()> {
        if self.take_word(word) { Ok(()) } else { self.unexpected(word) }
    }

    fn unexpected<T>(&self, expected: &str) -> Result<T> {
        let (found, word) = (self.tokens.peek_token_ref(), self.word().to_ascii_uppercase());
        if found.token == Token::EOF {
            fail!(ParseUnexpectedToken, "The SQL ends where it needs {expected}.");
        }
        let place = format!("line {}, column {}", found.span.start.line, found.span.start.column);
        let lacking = match word.as_str() {
            "GROUP" | "ORDER" => format!("{word} BY"),
            "CROSS" | "FULL" | "INNER" | "LEFT" | "NATURAL" | "RIGHT" => format!("{word} JOIN"),
            "SELECT" => "a subquery or a second SELECT".to_owned(),
            _ if is_among(LACKING, &word) => word,
            _ => fail!(ParseUnexpectedToken, "The SQL has {} at {place}, where it needs {expected}.", shown(&found.to_string())),
        };
        fail!(UnsupportedSqlStructure, "S3 Select does not support {lacking} ({place}). If this is a name, put it in double quotes.")
    }
}

fn last_name(path: &[Step]) -> Option<String> {
    if let Some(Step::Member(name)) = path.last() { Some(name.text.clone()) } else { None }
}
